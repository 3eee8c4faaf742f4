/**
 * The README's transaction through `connect`, beside the same logic with WATCH and MULTI through ioredis. Each client
 * has its own connection and its own keys, so no transaction conflicts. All clients are in this process.
 */
import type { Address } from '../../../src/client/address.js';
import { connect } from '../../../src/client/client.js';
import { type Fleet, type ServiceName, serviceNames } from '../fleet.js';
import { packageOf } from '../programs.js';
import { medianRateText } from '../text.js';
import { alternately, repeat, type Scenario } from './scenario.js';

const clients = 50;
const initialStock = String(1e9);

interface Shop {
  restock(): Promise<unknown>;
  order(id: string): Promise<unknown>;
  close(): unknown;
}

function throughConnect(address: Address, prefix: string): Shop {
  const db = connect(address);
  return {
    restock: () => db.hset(`${prefix}stock`, { apple: initialStock }),
    order: (id) =>
      db.transaction(async (tx) => {
        const stock = Number(await tx.hget(`${prefix}stock`, 'apple'));
        if (stock < 1) throw new Error('sold out');
        await tx.hincrby(`${prefix}stock`, 'apple', -1);
        await tx.hset(`${prefix}orders/${id}`, { item: 'apple' });
        await tx.rpush(`${prefix}outbox`, [id]);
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

function throughIoredis({ host, port }: Address, prefix: string): Shop {
  const redis = new (packageOf<new (address: Address) => Ioredis>('test/redis', 'ioredis'))({ host, port });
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

const sides = [
  side('three', 'db.transaction', throughConnect),
  side('three', 'WATCH and MULTI', throughIoredis),
  side('redisDisk', 'WATCH and MULTI', throughIoredis),
];

/** `run` makes the keys differ from those of all other measurements. */
async function measureSide(fleet: Fleet, { server, open }: Side, run: number, seconds: number) {
  const address = (await fleet.get(server)).service.targets[0]!;
  const shops = Array.from({ length: clients }, (_, n) => open(address, `shop:${run}:${n}/`));
  let orders = 0;
  const calls = shops.map((shop) => () => shop.order(String(orders++)));
  try {
    await Promise.all(shops.map((shop) => shop.restock()));
    // Connections and sessions are not part of the figure.
    await Promise.all(calls.map((call) => call()));
    return await repeat(calls, seconds);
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
    const medians = await alternately(sides, rounds, (one) => measureSide(fleet, one, runs++, seconds));
    const rows = medians.map((one, i) => [
      sides[i]!.title,
      medianRateText(one, 'rate'),
      (one.rate / medians[1]!.rate).toFixed(2),
    ]);
    return [[['one read and three writes', 'commits', 'ratio'], ...rows]];
  },
};
