import { describe, expect, it } from 'vitest';
import type { LoadResult } from '../../src/bench/load.js';
import { authority, filesOf } from '../support/certificates.js';
import { freePort, runProgram } from '../support/cluster.js';

/**
 * Each run got a right reply to all that it sent. A process that stands still may leave the measured time of one run
 * without a reply; a ratio above 0 shows that this was not so for all runs of a target.
 */
function expectServed(runs: readonly LoadResult[]): void {
  for (const { errors, firstErrors, sent } of runs)
    expect([errors, firstErrors, sent.sets + sent.gets > 0]).toEqual([0, [], true]);
}

describe('distributed bench cluster without addresses', () => {
  it('starts three nodes, measures them beside a bare server, and finds the counters equal to the commands served', async () => {
    const args = ['bench', 'cluster', '--clients', '20', '--pipeline', '8', '--read-ratio', '0.5', '--seconds', '1'];
    const run = await runProgram([...args, '--baseline', '--json'], { deadlineMs: 60_000 });
    expect(run.stderr).not.toMatch(/ERR|UNKNOWN/);
    expect(run.code).toBe(0);
    const report = JSON.parse(run.stdout) as {
      runs: (LoadResult & { target: string })[];
      ratio: number;
      counters: { equal: boolean; commands: { sets: number; gets: number }; appliedByNode: number[] };
    };
    expect(report.runs.map((r) => r.target)).toEqual(['cluster', 'bare', 'cluster', 'bare']);
    expectServed(report.runs);
    expect(report.ratio).toBeGreaterThan(0);
    expect(report.counters).toMatchObject({ equal: true });
    expect(report.counters.commands.sets).toBeGreaterThan(1000);
    expect(report.counters.commands.gets).toBeGreaterThan(1000);
  });

  it('measures a cluster with TLS and a user beside one without, whatever the environment says of another', async () => {
    const args = ['bench', 'cluster', '--clients', '10', '--seconds', '0.5', '--read-ratio', '0.5', '--secure'];
    const env = {
      DISTRIBUTED_TLS_CA: filesOf(authority, authority).ca,
      DISTRIBUTED_TOKEN: 'app:secret',
      DISTRIBUTED_JOIN: `127.0.0.1:${await freePort()}`,
    };
    const run = await runProgram([...args, '--json'], { env, deadlineMs: 120_000 });
    expect(run.code, run.stderr).toBe(0);
    const report = JSON.parse(run.stdout) as { runs: (LoadResult & { target: string })[]; secureRatio: number };
    expect(report.runs.map((r) => r.target)).toEqual(['cluster', 'secure', 'cluster', 'secure']);
    expectServed(report.runs);
    expect(report.secureRatio).toBeGreaterThan(0);
    const other = await runProgram(['bench', 'cluster', `127.0.0.1:${await freePort()}`, '--secure']);
    expect([other.code, other.stderr]).toEqual([2, expect.stringContaining('leave out the addresses')]);
  });
});
