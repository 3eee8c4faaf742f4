/**
 * The README's transaction through `connect`, beside the same logic with WATCH and MULTI through ioredis. Each client
 * has its own connection and its own keys, so no transaction conflicts. All clients are in this process.
 */
import type { Address } from '../../../src/client/address.js';
import { connect } from '../../../src/client/client.js';
import { cpuMicros } from '../cpu.js';
import { type Fleet, type ServiceName, serviceNames } from '../fleet.js';
import { loadPackage } from '../programs.js';
import { figure, medianRateText, spreadText } from '../text.js';
import { measureAlternately, repeat, type Scenario } from './scenario.js';

const clients = 50;
const initialStock = String(1e9);

interface Shop {
  restock(): Promise<unknown>;
  order(id: string): Promise<unknown>;
  close(): unknown;
}

/** The README awaits each write, which takes six round trips in all. With `pipelinesWrites` it takes four. */
function throughConnect(address: Address, prefix: string, pipelinesWrites = false): Shop {
  const db = connect(address);
  return {
    restock: () => db.hset(`${prefix}stock`, { apple: initialStock }),
    order: (id) =>
      db.transaction(async (tx) => {
        const stock = Number(await tx.hget(`${prefix}stock`, 'apple'));
        if (stock < 1) throw new Error('sold out');
        const writes = [
          () => tx.hincrby(`${prefix}stock`, 'apple', -1),
          () => tx.hset(`${prefix}orders/${id}`, { item: 'apple' }),
          () => tx.rpush(`${prefix}outbox`, [id]),
        ];
        if (pipelinesWrites) await Promise.all(writes.map((write) => write()));
        else for (const write of writes) await write();
      }),
    close: () => db.close(),
  };
}

type Args = readonly (string | number)[];

interface Ioredis {
  call(...args: Args): Promise<unknown>;
  multi(commands: readonly Args[]): { exec(): Promise<readonly (readonly [Error | null, unknown])[] | null> };
  disconnect(): void;
}

/** The same transaction with WATCH and MULTI, which takes three round trips. */
function throughIoredis({ host, port }: Address, prefix: string): Shop {
  const redis = new (loadPackage<new (address: Address) => Ioredis>('test/redis', 'ioredis'))({ host, port });
  return {
    restock: () => redis.call('hset', `${prefix}stock`, 'apple', initialStock),
    async order(id) {
      await redis.call('watch', `${prefix}stock`);
      const stock = Number(await redis.call('hget', `${prefix}stock`, 'apple'));
      if (stock < 1) throw new Error('sold out');
      const writes = [
        ['hincrby', `${prefix}stock`, 'apple', -1],
        ['hset', `${prefix}orders/${id}`, 'item', 'apple'],
        ['rpush', `${prefix}outbox`, id],
      ];
      const replies = await redis.multi(writes).exec();
      if (replies === null) throw new Error('EXEC had a conflict, although no other client writes its keys');
      for (const [error] of replies) if (error) throw error;
    },
    close: () => redis.disconnect(),
  };
}

interface Side {
  readonly title: string;
  readonly server: ServiceName;
  open(address: Address, prefix: string): Shop;
}

const side = (server: ServiceName, client: string, open: Side['open']): Side => ({
  title: `${serviceNames[server]}, ${client}`,
  server,
  open,
});

const baseline = side('three', 'WATCH and MULTI', throughIoredis);
const sides = [
  side('three', 'db.transaction', throughConnect),
  side('three', 'db.transaction, pipelined writes', (address, prefix) => throughConnect(address, prefix, true)),
  baseline,
  side('redisDisk', 'WATCH and MULTI', throughIoredis),
];

/** `run` makes the keys differ from those of all other measurements. */
async function measureSide(fleet: Fleet, { server, open }: Side, run: number, seconds: number) {
  const { targets, pids } = (await fleet.get(server)).service;
  const shops = Array.from({ length: clients }, (_, n) => open(targets[0]!, `shop:${run}:${n}/`));
  let orders = 0;
  const calls = shops.map((shop) => () => shop.order(String(orders++)));
  try {
    await Promise.all(shops.map((shop) => shop.restock()));
    // Warm up first, so that connecting and opening sessions are not measured.
    await Promise.all(calls.map((call) => call()));
    const serverCpu = () => cpuMicros(pids) ?? Number.NaN;
    const [serverBefore, clientBefore] = [serverCpu(), process.cpuUsage()];
    const { count, rate } = await repeat(calls, seconds);
    const { user, system } = process.cpuUsage(clientBefore);
    return { rate, serverMicros: (serverCpu() - serverBefore) / count, clientMicros: (user + system) / count };
  } finally {
    await Promise.all(shops.map((shop) => shop.close()));
  }
}

export const transactions: Scenario = {
  name: 'transactions',
  title: `Transactions on collections, ${clients} clients`,
  programs: ['redis-server'],
  async measure(fleet, { rounds, seconds }) {
    let runs = 0;
    const medians = await measureAlternately(sides, rounds, (one) => measureSide(fleet, one, runs++, seconds));
    const rows = medians.map((one, i) => [
      sides[i]!.title,
      medianRateText(one, 'rate'),
      (one.rate / medians[sides.indexOf(baseline)]!.rate).toFixed(2),
      ...(['serverMicros', 'clientMicros'] as const).map((name) =>
        Number.isFinite(one[name]) ? figure(one[name]) + spreadText(one.spread[name]) : '',
      ),
    ]);
    return [[['one read and three writes', 'commits', 'ratio', 'server CPU µs', 'client CPU µs'], ...rows]];
  },
};
