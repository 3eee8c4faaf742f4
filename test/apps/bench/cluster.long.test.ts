import { readFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { LoadResult } from '../../../src/apps/bench/load.js';
import { childrenOf } from '../../cli/pseudo-terminal.js';
import { filesOf, issuer } from '../../support/certificates.js';
import { Cluster, freePort, hangMs, Program, runProgram, until } from '../../support/cluster.js';

/**
 * Each run got a right reply to all that it sent. A process that stands still may leave the measured time of one run
 * without a reply; a ratio above 0 shows that this was not so for all runs of a target.
 */
function expectServed(runs: readonly LoadResult[]): void {
  for (const { errors, firstErrors, sent } of runs)
    expect([errors, firstErrors, sent.sets + sent.gets > 0]).toEqual([0, [], true]);
}

describe('distributed bench cluster without addresses', () => {
  it('benchmarks three new nodes against a bare server, and counts exactly the commands served', async () => {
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

  it('compares a secured cluster (TLS and login) with a plain cluster, ignoring connection environment variables', async () => {
    const args = ['bench', 'cluster', '--clients', '10', '--seconds', '0.5', '--read-ratio', '0.5', '--secure'];
    const env = {
      DISTRIBUTED_TLS_CA: filesOf(issuer, issuer).ca,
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

describe('distributed bench cluster --store', () => {
  it('starts its nodes with that store, and refuses addresses', async () => {
    const bench = new Program(['bench', 'cluster', '--store', 'js', '--clients', '4', '--seconds', '0.5']);
    onTestFinished(() => bench.signal('SIGKILL'));
    const hasStore = (pid: number) => readFileSync(`/proc/${pid}/cmdline`, 'latin1').includes('--store\0js');
    await until('it has three nodes', hangMs, () => childrenOf(bench.pid).filter(hasStore).length === 3);
    expect([(await bench.finish()).code, bench.stdout]).toEqual([0, expect.stringContaining('exactly the commands')]);
    const other = await runProgram(['bench', 'cluster', `127.0.0.1:${await freePort()}`, '--store', 'js']);
    expect([other.code, other.stderr]).toEqual([2, expect.stringContaining('leave out the addresses')]);
  });
});

describe('distributed bench cluster with an address', () => {
  it('logs in, and says so if it has no login', async () => {
    const cluster = await Cluster.start({ size: 1 });
    onTestFinished(() => cluster.stop());
    const { address, directory } = cluster.node(1);
    for (const change of ['add app --keys bench:', 'add root --admin', 'rules default off']) {
      const options = { input: 'secret\n', env: { DISTRIBUTED_DATA_DIR: directory } };
      expect(await runProgram(['user', ...change.split(' ')], options)).toMatchObject({ code: 0 });
    }
    const args = ['bench', 'cluster', address, '--clients', '4', '--seconds', '0.1'];
    const run = await runProgram(args, { env: { DISTRIBUTED_TOKEN: 'app:secret' } });
    expect([run.code, run.stdout]).toEqual([0, expect.stringContaining('exactly the commands served')]);
    const refused = await runProgram(args);
    expect([refused.code, refused.stderr]).toEqual([1, expect.stringMatching(/ERR .*log in/)]);
  });

  it('prints its table if the leader dies, and names that node', async () => {
    const cluster = await Cluster.start();
    onTestFinished(() => cluster.stop());
    const leader = await cluster.leader();
    const client = await leader.connect();
    onTestFinished(() => client.close());
    const addresses = cluster.nodes.map(({ address }) => address);
    const bench = new Program(['bench', 'cluster', ...addresses, '--clients', '6', '--seconds', '2']);
    onTestFinished(() => bench.signal('SIGKILL'));
    await until('it writes', hangMs, async () => (await client.ask('COUNT')) !== '(integer) 0');
    await leader.kill();
    expect((await bench.finish()).code).toBe(1);
    expect(bench.stdout).toMatch(/^cluster +\d+ .*^error: /ms);
    expect(bench.stderr).toContain(`${leader.address}: connection refused`);
  });

  it('changes no existing key and leaves no benchmark key behind, even after Ctrl-C', async () => {
    const cluster = await Cluster.start({ size: 1 });
    onTestFinished(() => cluster.stop());
    const client = await cluster.node(1).connect();
    onTestFinished(() => client.close());
    await client.ask('SET bench:00000001 mine');
    const contents = () => client.askAll(['KEYS', 'GET bench:00000001']);
    const before = await contents();
    const args = ['bench', 'cluster', cluster.node(1).address, '--clients', '4', '--pipeline', '16'];

    const whole = await runProgram([...args, '--keys', '1500', '--read-ratio', '0.5', '--seconds', '0.1']);
    expect([whole.code, whole.stdout]).toEqual([0, expect.stringContaining('exactly the commands served')]);
    expect(await contents()).toEqual(before);

    // In a process group of its own, all of which gets the signal, as from a terminal.
    const interrupted = new Program([...args, '--keys', '1000000', '--seconds', '3600'], { within: ['setsid'] });
    onTestFinished(() => interrupted.signal('SIGKILL'));
    await until('it writes', hangMs, async () => (await client.ask('COUNT')) !== '(integer) 1');
    process.kill(-interrupted.pid, 'SIGINT');
    expect([(await interrupted.finish()).code, interrupted.stdout]).toEqual([130, '']);
    expect(await contents()).toEqual(before);
  });
});
