/** Reads the CPU time and memory of other processes from /proc (Linux only). */
import { readFileSync } from 'node:fs';

/** The unit of CPU times in /proc, on every architecture that Node.js runs on. */
const MICROS_PER_TICK = 10_000;

/** The CPU time that these processes have taken, in microseconds; undefined where the system does not tell. */
export function cpuMicros(pids: readonly number[]): number | undefined {
  if (pids.length === 0) return undefined;
  try {
    return pids.reduce((sum, pid) => sum + microsOfStat(readFileSync(`/proc/${pid}/stat`, 'latin1')), 0);
  } catch {
    return undefined;
  }
}

/** The memory that these processes have resident now, in MiB; undefined where the system does not tell. */
export function residentMebibytes(pids: readonly number[]): number | undefined {
  if (pids.length === 0) return undefined;
  try {
    const kibibytes = pids.map((pid) => /VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1]);
    return kibibytes.reduce((sum, text) => sum + Number(text ?? 0), 0) / 1024;
  } catch {
    return undefined;
  }
}

/** Parses the CPU time from /proc/PID/stat, whose program name may itself contain spaces and parentheses. */
export function microsOfStat(stat: string): number {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [user, system] = [fields[11], fields[12]].map(Number);
  return (user! + system!) * MICROS_PER_TICK;
}
