/** Runs seeds of the whole simulation, like `npm run sim`, in a process of its own. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'vitest';

/** Most objects of a simulation live for a short time. */
const flags = ['--min-semi-space-size=16', '--max-semi-space-size=64'];

export interface Totals {
  readonly runs: number;
  readonly simulatedMs: number;
  readonly realMs: number;
  readonly faults: Readonly<Record<string, number>>;
  readonly counts: Readonly<Record<string, number>>;
  readonly traces: Readonly<Record<string, string>>;
}

/** A broken promise fails the test, with the report of the simulation. */
export async function simulateSeeds(from: number, to: number): Promise<Totals> {
  const args = [...flags, 'tools/sim.mjs', '--seeds', `${from}-${to}`, '--json'];
  const { stdout } = await promisify(execFile)(process.execPath, args, { maxBuffer: 1 << 28 }).catch(
    (error: { stdout: string; stderr: string }) => expect.fail(error.stdout.slice(-8_000) + error.stderr),
  );
  return JSON.parse(stdout.trim().split('\n').at(-1)!) as Totals;
}
