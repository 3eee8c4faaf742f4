/**
 * `tools/bench store DIRECTORY [KEYS]`: compares the kernel with that of another checkout, which
 * is built, on the rows of `distributed bench store`, by default with a million keys. Replies and state hashes must be
 * the same.
 *
 * The speed of a shared machine changes from second to second. So the two alternate in short rounds, and a row's ratio
 * is the median of the ratios within each round.
 */
import { resolve } from 'node:path';
import { formatCompact, median, table } from '../../src/apps/bench/statistics.js';
import { batches, Worker } from '../../src/apps/bench/store.js';
import type { CheckResult, Measurement, Request } from '../../src/apps/bench/store-child.js';
import { type BenchOperation, benchOperations } from '../../src/apps/bench/workload.js';

const ROUNDS = 21;
const ROUND_SECONDS = 0.04;
const WARM_UP_SECONDS = 0.3;

const [directory, keys = '1000000'] = process.argv.slice(2);
if (directory === undefined) throw new Error('name the folder of the other build');
if (!/^[1-9]\d*$/.test(keys)) throw new Error(`the number of keys must be a positive integer, not ${keys}`);
const other = new Worker('wasm', resolve(directory, 'dist/apps/bench/store-child.js'));
const own = new Worker('wasm');

async function askBoth<T>(request: Request): Promise<{ other: T; own: T }> {
  return { other: await other.ask<T>(request), own: await own.ask<T>(request) };
}

async function check(operation: BenchOperation): Promise<void> {
  const checked = await askBoth<CheckResult>({ type: 'check', operation, batch: 128 });
  if (checked.own.results !== checked.other.results) throw new Error(`${operation}: the results differ`);
  if (checked.own.state !== checked.other.state) throw new Error(`${operation}: the state hashes differ`);
}

async function measureRow(operation: BenchOperation, batch: number): Promise<string[]> {
  await askBoth({ type: 'prepare', operation, batch });
  await askBoth({ type: 'measure', seconds: WARM_UP_SECONDS });
  const rounds = [];
  for (let i = 0; i < ROUNDS; i++) rounds.push(await askBoth<Measurement>({ type: 'measure', seconds: ROUND_SECONDS }));
  return [
    operation,
    String(batch),
    formatCompact(median(rounds.map((round) => round.other.opsPerSecond))),
    formatCompact(median(rounds.map((round) => round.own.opsPerSecond))),
    median(rounds.map((round) => round.own.opsPerSecond / round.other.opsPerSecond)).toFixed(2),
  ];
}

try {
  await askBoth({ type: 'load', kind: 'wasm', shape: { keys: Number(keys), valueSize: 100 } });
  // Each build makes its own input, and the first release draws the lines of `encode` from other seeds.
  for (const operation of benchOperations) if (operation !== 'encode') await check(operation);
  const rows = [['op', 'batch', 'other/s', 'own/s', 'ratio']];
  for (const operation of benchOperations) {
    for (const batch of batches) rows.push(await measureRow(operation, batch));
  }
  process.stdout.write(table(rows));
} finally {
  other.stop();
  own.stop();
}
