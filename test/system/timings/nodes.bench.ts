/** Startup, idle cost, failover, listings and large commits. */
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { cpuMillis } from '../../support/cluster.js';
import { runDurability } from '../../support/durability.js';
import { root } from '../../support/sources.js';
import { listBesideWrites } from '../cluster/listing.js';
import { elapsedMs, keptTo, report, startCluster } from './measure.js';

const node = (...args: readonly string[]) => execFileSync(process.execPath, args, { cwd: root, encoding: 'utf8' });

it('prepare.mjs in a built clone', async () => {
  report('prepare.mjs with nothing to do, ms', await elapsedMs(() => node('scripts/prepare.mjs', '--runtime')), 500);
});

it('test server', () => {
  const code = `import { startTestServer } from './dist/testing/test-server/test-server.js';
    const times = [performance.now()];
    const server = await startTestServer();
    times.push(performance.now());
    await startTestServer();
    times.push(performance.now());
    for (let i = 0; i < 10; i++) await server.reset();
    console.log(JSON.stringify([times[1] - times[0], times[2] - times[1], (performance.now() - times[2]) / 10]));`;
  const [first, second, reset] = JSON.parse(node('--input-type=module', '-e', code));
  report('first test server, ms', first, 600);
  report('second test server, ms', second, 150);
  report('reset(), ms', reset, 10);
});

it('idle CPU use', async () => {
  const { nodes } = await startCluster();
  // The load keeps JIT compilation out of the measurement.
  const targets = nodes.map(({ port }) => ({ host: '127.0.0.1', port }));
  const load = { clients: 48, pipeline: 1, readRatio: 0.5, valueSize: 100, keys: 10_000, warmupSeconds: 0 };
  await runLoad({ targets, seconds: 3, preload: false, ...load });
  const percentages = await keptTo(2, 10, async () => {
    const before = nodes.map(({ pid }) => cpuMillis(pid));
    const ms = await elapsedMs(() => sleep(6_000));
    return nodes.map(({ pid }, i) => (100 * (cpuMillis(pid) - before[i]!)) / ms);
  });
  report('busiest idle node, % of a core', Math.max(...percentages), 2);
});

it('50 leader kills', async () => {
  const { p99Ms } = await runDurability(await startCluster(), { rounds: 50, victims: ['leader'] });
  report('p99 until writes resume, ms', p99Ms, 1_000);
});

it('listings among ten million keys', async () => {
  const size = { keys: 10_000_000, seconds: 1, rounds: 15, minPasses: 0 };
  const { medianMs, p99Ratio } = await listBesideWrites(size);
  report('median time to list five keys, ms', medianMs, 5);
  report('p99 of SET beside 20 listing clients, relative to none', p99Ratio, 2);
});

it('commit of 15 MiB', async () => {
  const sets = Array.from({ length: 15 }, (_, n) => `SET large${n} ${'v'.repeat(1_048_576)}`);
  for (const member of (await startCluster()).nodes) {
    const client = await member.connect();
    for (const line of ['BEGIN', ...sets]) expect(await client.ask(line)).toBe('OK');
    const ms = await elapsedMs(async () => expect(await client.ask('COMMIT')).toBe('OK'));
    report(`commit of 15 MiB on node ${member.id}, ms`, ms, 2_500);
    client.close();
  }
});
