/** The cells of the grid. A name reads `subject/application/load`, and `0ms` is a function that does not wait. */
import type { Application, Cell } from './cell.js';
import { fencedTransaction, polling, semaphore, withLock } from './locks.js';
import { listing } from './tables.js';
import {
  beside,
  besideIdlePools,
  counter,
  deadlineSignal,
  followUps,
  hotKey,
  type KeyOf,
  memoizedInner,
  nested,
  order,
  paused,
  readInCallback,
  separateKeys,
  shutdownSignal,
  sometimesWrites,
  transfer,
} from './transactions.js';
import { interruptedWorkers, lastDeliveries, listWorkers, streamWorkers } from './workers.js';

type Settings = Partial<Omit<Cell, 'name' | 'application' | 'load'>>;

const cell = (name: string, callers: number, application: Application, settings: Settings = {}): Cell => ({
  name: `${name}/${callers}-callers`,
  application,
  load: { callers },
  durationMs: 15_000,
  // Each call costs CPU time, so a cell ends once its callers have had a few calls each.
  maxCalls: 30 + Math.min(4 * callers, 200),
  ...settings,
});

/** A cell for each combination of keys, duration of the function, and number of callers. */
function product(
  subject: string,
  callerCounts: readonly number[],
  applicationOf: (keyOf: KeyOf, workMs: number, callers: number) => Application,
): Cell[] {
  return Object.entries({ 'separate-keys': separateKeys, 'hot-key': hotKey }).flatMap(([keys, keyOf]) =>
    [0, 60].flatMap((workMs) =>
      callerCounts.map((callers) =>
        cell(`${subject}/${keys}/${workMs}ms`, callers, applicationOf(keyOf, workMs, callers)),
      ),
    ),
  );
}

/** The load outlasts the client's default deadline, so that a starving call has the time to fail. */
const sustained: Settings = { maxCalls: Number.POSITIVE_INFINITY };
const eightClients: Settings = { clients: 8 };
const failover: Settings = { ...sustained, failoverAtMs: 300, durationMs: 3_000 };
/** The default differs between releases, so a cell that depends on the size of the pool sets it. */
const poolOf = (poolSize: number): Settings => ({ options: { poolSize } });

/** It pauses, so its next transaction gets a connection that another one has used. */
const unrelatedKey = paused(
  counter(() => 'unrelated', 0),
  50,
);

const readTimeout = () => ({ readTimeoutMs: 500 });

const transactions: readonly Cell[] = [
  ...product('transactions', [1, 16, 64, 200], (keyOf, workMs) => counter(keyOf, workMs)),
  cell('transactions/separate-keys/300ms', 200, counter(separateKeys, 300)),
  cell('transactions/hot-key/10ms', 64, counter(hotKey, 10)),
  cell('transactions/hot-key/300ms', 16, counter(hotKey, 300), sustained),
  cell('transactions/hot-key-sustained/60ms', 16, counter(hotKey, 60), sustained),
  cell('transactions/hot-key-8-clients/0ms', 64, counter(hotKey, 0), eightClients),
  cell('transactions/hot-key-8-clients/60ms', 64, counter(hotKey, 60), eightClients),
  cell('transactions/hot-key-pool-of-4/0ms', 12, counter(hotKey, 0), poolOf(4)),
  cell('transactions/hot-key-remote/0ms', 16, counter(hotKey, 0), { ...sustained, roundTripMs: 20 }),
  cell('transactions/hot-key-read-timeout/60ms', 16, counter(hotKey, 60, readTimeout)),
  cell('transactions/hot-key-half-write/60ms', 32, sometimesWrites(0.5, 60), sustained),
  cell('transactions/hot-key-mostly-read/60ms', 64, sometimesWrites(0.05, 60)),
  ...[12, 48].map((hot) =>
    cell(`transactions/beside-${hot}-on-hot-key/0ms`, 1, beside(unrelatedKey, counter(hotKey, 60), hot, 100), {
      ...sustained,
      durationMs: 5_000,
    }),
  ),
  cell('transactions/order-of-100-items/0ms', 64, order(100, 0)),
  cell('transactions/order-of-1-item/0ms', 16, order(1, 0)),
  cell('transactions/order-of-1-item/60ms', 64, order(1, 60)),
  cell('transactions/transfer/0ms', 16, transfer(20, 0)),
  cell('transactions/transfer/60ms', 64, transfer(20, 60)),
  cell('transactions/30-kB-beside-idle-pools/0ms', 1, besideIdlePools(30_000), {
    clients: 5,
    memoryBytes: 256 * 1024 ** 2,
    clientDelayMs: 100,
  }),
  cell('transactions/read-in-callback/0ms', 4, readInCallback),
  cell('transactions/failover-separate-keys/60ms', 16, counter(separateKeys, 60), failover),
  cell('transactions/failover-hot-key/60ms', 16, counter(hotKey, 60), failover),
];

const nesting: readonly Cell[] = [
  ...[1, 8, 100].map((callers) => cell('nesting/one-child/60ms', callers, nested(1, 1, 60))),
  ...[2, 100].map((callers) => cell('nesting/five-children/60ms', callers, nested(5, 1, 60))),
  cell('nesting/three-levels/0ms', 4, nested(1, 2, 0)),
  ...[8, 100].map((callers) => cell('nesting/memoized-inner/0ms', callers, memoizedInner)),
  cell('nesting/follow-ups/300ms', 1, followUps(16, 60, 300), { ...poolOf(16), maxCalls: 2 }),
];

const signals: readonly Cell[] = [
  cell('signals/shutdown-separate-keys/60ms', 200, counter(separateKeys, 60, shutdownSignal)),
  cell('signals/shutdown-hot-key/60ms', 16, counter(hotKey, 60, shutdownSignal)),
  cell('signals/deadline-separate-keys/60ms', 64, counter(separateKeys, 60, deadlineSignal(1_000))),
  cell('signals/deadline-hot-key/60ms', 16, counter(hotKey, 60, deadlineSignal(3_000))),
];

/** The pool of 8 can finish about 39 functions of 200 ms a second. */
const overloaded = (name: string, perSecond: number, application: Application): Cell => ({
  name: `overload/${name}/200ms/${perSecond}-a-second`,
  application,
  load: { perSecond },
  options: { poolSize: 8, timeoutMs: 2_000 },
  durationMs: 6_000,
  maxCalls: Number.POSITIVE_INFINITY,
});

const slow = counter(separateKeys, 200);
const slowWithSignal = counter((caller) => `signalled/${caller}`, 200, shutdownSignal);

const overload: readonly Cell[] = [
  ...[35, 80].map((perSecond) => overloaded('no-signal', perSecond, slow)),
  overloaded('shutdown-signal', 80, slowWithSignal),
  overloaded('deadline-signal', 80, counter(separateKeys, 200, deadlineSignal(1_000))),
  overloaded('signal-beside-others', 5, beside(slowWithSignal, slow, 100, 1)),
];

const locks: readonly Cell[] = [
  ...product('locks', [1, 16, 200], (keyOf, workMs) => withLock(keyOf, workMs)),
  cell('locks/hot-key-8-clients/0ms', 64, withLock(hotKey, 0), eightClients),
  cell('locks/deadline-signal/60ms', 16, withLock(hotKey, 60, deadlineSignal(3_000))),
  ...[4, 50].map((callers) => cell('locks/polling/0ms', callers, polling(0), { roundTripMs: 20, durationMs: 5_000 })),
  cell('locks/semaphore-of-5/60ms', 50, semaphore(5, 60)),
  cell('locks/semaphore-of-100/60ms', 200, semaphore(100, 60)),
  cell('locks/fenced-transaction/0ms', 16, fencedTransaction(hotKey, 0)),
  cell('locks/failover/60ms', 16, withLock(hotKey, 60), { ...failover, ...eightClients }),
];

const oneBatch: Settings = { maxCalls: 1, durationMs: 80_000 };

const workers: readonly Cell[] = [
  ...product('workers', [1, 20], (keyOf, workMs, callers) => streamWorkers(callers, keyOf, workMs)),
  cell('workers/separate-keys/60ms', 200, streamWorkers(200, separateKeys, 60)),
  cell('workers/hot-key/60ms', 64, streamWorkers(64, hotKey, 60)),
  cell('workers/backlog-for-4/60ms', 200, streamWorkers(4, separateKeys, 60)),
  cell('workers/8-clients/60ms', 64, streamWorkers(64, separateKeys, 60), eightClients),
  cell('workers/long-jobs/3000ms', 20, streamWorkers(20, separateKeys, 3_000)),
  cell('workers/failover/60ms', 20, streamWorkers(20, separateKeys, 60), failover),
  cell('workers/failing/1000ms', 100, interruptedWorkers(20, separateKeys, 1_000, 'failure')),
  cell(
    'workers/long-outage/1000ms',
    1,
    lastDeliveries(20, 60, 1_000, { outageMs: 10_000, maxDeadLetters: 10 }),
    oneBatch,
  ),
  cell('workers/late-crash/1000ms', 1, lastDeliveries(20, 60, 1_000, { crashingJob: 35, maxDeadLetters: 1 }), oneBatch),
  cell('workers/restarts/1000ms', 20, interruptedWorkers(20, separateKeys, 1_000, 'restart')),
  cell('workers/list/0ms', 20, listWorkers(20, separateKeys, 0)),
  cell('workers/list-8-clients/60ms', 64, listWorkers(64, separateKeys, 60), eightClients),
];

/** A listing reads pages of 200 records, so those of 6 kB exceed the 1 MiB of a reply. The network has 100 Mbit/s. */
const tables: readonly Cell[] = [100, 6_000].map((bytes) =>
  cell(`tables/list/${bytes}-bytes`, 1, listing(400, bytes), { bytesPerMs: 12_500, maxCalls: 5 }),
);

export const grid: readonly Cell[] = [
  ...transactions,
  ...nesting,
  ...signals,
  ...overload,
  ...locks,
  ...workers,
  ...tables,
];
