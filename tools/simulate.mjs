/** Runs seeds of the simulation in a child process, for tests, mutants and the release check. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { heapFlags } from './v8-flags.mjs';

const program = [...heapFlags, 'tools/sim.mjs', '--json', '--no-shrink'];

/** This timeout only catches a seed that hangs. */
const seedTimeoutMs = 600_000;

/** Yields the results of one process, which ends at the first failure. */
async function* untilFailure(seeds, { cwd, flags = [], signal }) {
  const child = spawn(process.execPath, [...program, '--seeds', seeds.join(), ...flags], { cwd });
  const ended = Promise.all([child.stderr.toArray(), once(child, 'close')]);
  const kill = () => child.kill();
  const timer = setTimeout(kill, seedTimeoutMs);
  signal?.addEventListener('abort', kill);
  process.once('exit', kill);
  try {
    let count = 0;
    for await (const line of createInterface(child.stdout)) {
      if (!line.startsWith('{') || signal?.aborted) continue;
      const result = JSON.parse(line);
      timer.refresh();
      yield result;
      if (result.checker || ++count === seeds.length) return;
    }
    const [stderr, [code, killedBy]] = await ended;
    const message = `the simulation ended with ${code ?? killedBy}: ${stderr.join('')}`;
    if (!signal?.aborted) yield { seed: seeds[count], checker: 'error', message };
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener('abort', kill);
    process.off('exit', kill);
    kill();
  }
}

/**
 * Yields a result for each seed, in order, until `options.signal` aborts: `{ seed, checker, message }` for a failure,
 * and otherwise a `SeedReport` of tools/sim/coverage.ts.
 */
export async function* simulate(seeds, options = {}) {
  for (let done = 0; done < seeds.length && !options.signal?.aborted; )
    for await (const result of untilFailure(seeds.slice(done), options)) {
      done++;
      yield result;
    }
}
