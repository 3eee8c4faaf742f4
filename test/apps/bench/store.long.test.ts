import { expect, it } from 'vitest';
import { shapeOf } from '../../../src/apps/bench/store.js';
import type { StoreReport } from '../../../src/apps/bench/store-report.js';
import { runProgram } from '../../support/cluster.js';

it('distributed bench store reports one row for each store, operation and batch size', async () => {
  const args = ['bench', 'store', '--keys', '2000', '--value-size', '50', '--seconds', '0.01', '--json'];
  const run = await runProgram(args, { deadlineMs: 50_000 });
  expect(run.code, run.stderr).toBe(0);
  const report = JSON.parse(run.stdout) as StoreReport;
  expect(Object.keys(report.machine)).toEqual(['cpu', 'cores', 'memoryGiB', 'node', 'platform']);
  const rows = report.results.map((row) => `${row.store} ${row.op} ${row.batch}`);
  const wanted = ['set', 'get', 'delete', 'mixed', 'txn', 'encode'].flatMap((op) =>
    [1, 16, 128].flatMap((batch) => ['wasm', 'js', 'map'].map((store) => `${store} ${op} ${batch}`)),
  );
  expect(rows).toEqual(wanted);
  for (const row of report.results) {
    expect(row).toMatchObject({ keys: 2000, valueSize: 50 });
    expect(row.opsPerSecond).toBeGreaterThan(0);
    expect(row.p99Micros).toBeGreaterThan(0);
    expect(row.maxPauseMs).toBeGreaterThan(0);
    expect(row.bytesPerKey).toBeGreaterThan(60);
    expect(row.spread).toBeGreaterThanOrEqual(0);
  }
  expect(report.nodes.map((row) => `${row.store} ${row.op} ${row.pipeline} ${row.opsPerSecond > 0}`)).toEqual(
    ['set 1', 'set 32', 'get 32'].flatMap((work) => [`wasm ${work} true`, `js ${work} true`]),
  );
  expect(report.results.some((row) => row.spread > 0)).toBe(true);
  expect(run.stderr).toContain('results are the same, byte for byte');
  // Progress while it runs: three repeats of each row.
  for (const repeat of [1, 2, 3, 4, 5]) expect(run.stderr).toContain(`set in batches of 128, ${repeat} of 5: wasm `);
});

it('distributed bench store prints a table of the requested operations', async () => {
  const args = ['bench', 'store', '--keys', '1000', '--seconds', '0.005', '--only', 'get,txn'];
  const run = await runProgram(args, { deadlineMs: 50_000 });
  expect(run.code, run.stderr).toBe(0);
  const firstWords = run.stdout.split('\n').map((line) => line.split(' ')[0]);
  expect(firstWords.filter((word) => word === 'get').length).toBe(3);
  expect(firstWords.filter((word) => word === 'txn').length).toBe(3);
  expect(firstWords).not.toContain('set');
  expect(run.stdout).toMatch(/^50 clients, 32 in flight: get /m);
  expect(run.stdout).toMatch(/^wasm +\d+ bytes a key/m);
  expect(run.stdout).toMatch(/\nLegend:\n.*( times as fast as |no conclusion)/s);
});

it.each([
  ['128KiB', 'txn,encode', ['txn 1', 'txn 16', 'txn 64', 'encode 1', 'encode 4']],
  ['256KiB', 'delete', ['delete 1', 'delete 16', 'delete 64']],
])('distributed bench store measures values of %s in batches that fit', async (size, only, rows) => {
  const flags = `--keys 256 --value-size ${size} --only ${only} --seconds 0.001 --json`;
  const run = await runProgram(['bench', 'store', ...flags.split(' ')], { deadlineMs: 110_000 });
  expect(run.code, run.stderr).toBe(0);
  const { results } = JSON.parse(run.stdout) as StoreReport;
  expect(results.filter(({ store }) => store === 'wasm').map(({ op, batch }) => `${op} ${batch}`)).toEqual(rows);
});

it('distributed bench store takes fewer keys for large values, and refuses more data than a store holds', () => {
  expect(shapeOf({ valueSize: 100 }).keys).toBe(200_000);
  expect(shapeOf({ valueSize: 131_072 }).keys).toBe(2_048);
  expect(() => shapeOf({ keys: 200_000, valueSize: 131_072 })).toThrow(/would take 24.4 GiB.*pass fewer --keys/);
});

it('distributed bench store names a flag that is out of range', async () => {
  const run = await runProgram(['bench', 'store', '--keys', '1']);
  expect([1, 2]).toContain(run.code);
  expect(run.stderr).toContain('--keys');
});
