/** The machine that a benchmark runs on. Every report names it, because a figure means nothing without it. */
import { cpus, totalmem } from 'node:os';

export type Machine = ReturnType<typeof machine>;

export function machine() {
  const all = cpus();
  return {
    cpu: all[0]?.model.trim() ?? 'unknown',
    cores: all.length,
    memoryGiB: Math.round((totalmem() / 2 ** 30) * 10) / 10,
    node: process.version,
    platform: `${process.platform} ${process.arch}`,
  };
}

export function machineLine(m: Machine): string {
  return `${m.cores} x ${m.cpu}, ${m.memoryGiB} GiB, ${m.platform}, Node ${m.node}`;
}
