/**
 * Lock and unlock with `connect` on three nodes, and with the package `etcd3` on three nodes of etcd. The contenders
 * share up to eight clients, which are all in this process.
 */
import { progress } from '../../../src/apps/bench/statistics.js';
import { connect, formatAddress } from '../../../src/client/client.js';
import type { Fleet, ServiceName } from '../fleet.js';
import { loadPackage } from '../programs.js';
import { medianRateText } from '../text.js';
import { measureAlternately, repeat, type Scenario, warmUp } from './scenario.js';

const ttlSeconds = 10;
const maxClients = 8;

/** The name of each contender's lock. */
const rows = [
  { title: '1 client', names: ['alone'] },
  { title: '8 clients, a lock each', names: Array.from({ length: 8 }, (_, i) => `own-${i}`) },
  { title: '8 clients, one lock', names: Array.from({ length: 8 }, () => 'shared') },
  { title: '200 waiters in 8 clients, one lock', names: Array.from({ length: 200 }, () => 'shared') },
];

interface Contender {
  lockAndUnlock(name: string): Promise<unknown>;
  close(): unknown;
}

interface Column {
  readonly title: string;
  readonly server: ServiceName;
  /** A lock without a queue takes minutes to serve each of 200 contenders once. */
  readonly isPolled?: boolean;
  open(addresses: readonly string[]): Contender;
}

interface EtcdClient {
  lock(name: string): { ttl(seconds: number): { acquire(): Promise<{ release(): Promise<void> }> } };
  election(name: string, ttl: number): { campaign(value: string): { wait(): Promise<{ resign(): Promise<void> }> } };
  close(): void;
}

interface Etcd3 {
  Etcd3: new (options: object) => EtcdClient;
  EtcdLockFailedError: new () => Error;
}

const distributedColumn: Column = {
  title: 'Distributed',
  server: 'three',
  open(addresses) {
    const db = connect(addresses.join(','));
    return {
      lockAndUnlock: async (name) => (await db.lock(name, { ttlMs: ttlSeconds * 1_000 })).release(),
      close: () => db.close(),
    };
  },
};

/** The lock of `etcd3` fails if it is taken, and its election has a queue. The faster of both counts. */
function etcdColumns({ Etcd3, EtcdLockFailedError }: Etcd3): readonly Column[] {
  const column = (title: string, lockAndUnlock: (etcd: EtcdClient, name: string) => Promise<void>): Column => ({
    title,
    server: 'etcd',
    open(addresses) {
      const etcd = new Etcd3({ hosts: addresses.map((address) => `http://${address}`) });
      return { lockAndUnlock: (name) => lockAndUnlock(etcd, name), close: () => etcd.close() };
    },
  });
  return [
    {
      ...column('etcd3 lock', async (etcd, name) => {
        for (;;) {
          try {
            return await (await etcd.lock(name).ttl(ttlSeconds).acquire()).release();
          } catch (error) {
            if (!(error instanceof EtcdLockFailedError)) throw error;
          }
        }
      }),
      isPolled: true,
    },
    column('etcd3 election', async (etcd, name) =>
      (await etcd.election(name, ttlSeconds).campaign('').wait()).resign(),
    ),
  ];
}

async function warmUpColumn(fleet: Fleet, { server, open }: Column): Promise<void> {
  const contender = open((await fleet.get(server)).service.targets.map(formatAddress));
  await warmUp([() => contender.lockAndUnlock('warm-up')]).finally(() => contender.close());
}

async function measureColumn(fleet: Fleet, column: Column, names: readonly string[], seconds: number) {
  const { service } = await fleet.get(column.server);
  const contenders = names.slice(0, maxClients).map(() => column.open(service.targets.map(formatAddress)));
  const calls = names.map((name, i) => () => contenders[i % maxClients]!.lockAndUnlock(name));
  try {
    // The clients are new, and connecting and opening sessions must not be measured.
    await repeat(calls, seconds / 3);
    return await repeat(calls, seconds);
  } finally {
    await Promise.all(contenders.map((contender) => contender.close()));
  }
}

export const locks: Scenario = {
  name: 'locks',
  title: 'Locks, beside etcd3',
  programs: ['etcd'],
  async measure(fleet, { rounds, seconds }) {
    const columns = [distributedColumn, ...etcdColumns(loadPackage<Etcd3>('test/apps/bench/etcd', 'etcd3'))];
    const table = [['lock and unlock', ...columns.map(({ title }) => title), 'ratio']];
    for (const column of columns) await warmUpColumn(fleet, column);
    for (const { title, names } of rows) {
      progress(`  ${title}`);
      const measured = columns.filter(({ isPolled }) => !isPolled || names.length <= maxClients);
      const medians = await measureAlternately(measured, rounds, (column) =>
        measureColumn(fleet, column, names, seconds),
      );
      const rates = medians.map(({ rate }) => rate);
      table.push([
        title,
        ...columns.map((one) =>
          measured.includes(one) ? medianRateText(medians[measured.indexOf(one)]!, 'rate') : '',
        ),
        (rates[0]! / Math.max(...rates.slice(1))).toFixed(1),
      ]);
    }
    return [table];
  },
};
