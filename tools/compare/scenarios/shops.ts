/** An order, with one read and three writes, through each client that transactions.ts compares. */
import type { Address } from '../../../src/client/address.js';
import { connect, type Db } from '../../../src/client/client.js';
import { POSTGRES_USER } from '../postgres.js';
import { loadPackage } from '../programs.js';

export const initialStock = 1e9;

/** An item is a field of a hash. In PostgreSQL it is a row, whose primary key is the field. */
export interface Item {
  readonly hash: string;
  readonly field: string;
}

export interface Shop {
  /** Deletes all data, and puts these items in stock. */
  reset(items: readonly Item[]): Promise<unknown>;
  order(caller: number, item: Item, id: string): Promise<unknown>;
  stockOf(item: Item): Promise<unknown>;
  close(): unknown;
}

function requireStock(stock: unknown): void {
  if (!(Number(stock) >= 1)) throw new Error('sold out');
}

const shopOn = (db: Db): Omit<Shop, 'order'> => ({
  reset: (items) =>
    Promise.all([db.command('FLUSHALL'), ...items.map(({ hash, field }) => db.hincrby(hash, field, initialStock))]),
  stockOf: ({ hash, field }) => db.hget(hash, field),
  close: () => db.close(),
});

export function throughConnect(address: Address, awaitsWrites: boolean): Shop {
  const db = connect(address);
  return {
    ...shopOn(db),
    order: (_, { hash, field }, id) =>
      db.transaction(async (tx) => {
        requireStock(await tx.hget(hash, field));
        const taken = tx.hincrby(hash, field, -1);
        if (awaitsWrites) await taken;
        const stored = tx.hset(`orders/${id}`, { item: field });
        if (awaitsWrites) await stored;
        await tx.rpush('outbox', [id]);
      }),
  };
}

const orderScript = `
  if tonumber(redis.call('HGET', KEYS[1], ARGV[1])) < 1 then return redis.error_reply('sold out') end
  redis.call('HINCRBY', KEYS[1], ARGV[1], -1)
  redis.call('HSET', KEYS[2], 'item', ARGV[1])
  redis.call('RPUSH', KEYS[3], ARGV[2])`;

/** The same order as a script. Scripts do not conflict, so the orders of a hot field share a commit. */
export function throughScript(address: Address): Shop {
  const db = connect(address);
  return {
    ...shopOn(db),
    order: (_, { hash, field }, id) => db.command('EVAL', orderScript, 3, hash, `orders/${id}`, 'outbox', field, id),
  };
}

type Args = readonly (string | number)[];

interface Ioredis {
  call(...args: Args): Promise<unknown>;
  multi(commands: readonly Args[]): { exec(): Promise<readonly (readonly [Error | null, unknown])[] | null> };
  disconnect(): void;
}

/** WATCH and MULTI, in three round trips for each attempt. */
export function throughIoredis({ host, port }: Address, callers: number): Shop {
  const Redis = loadPackage<new (address: Address) => Ioredis>('test/redis', 'ioredis');
  const connections = Array.from({ length: callers }, () => new Redis({ host, port }));
  const first = connections[0]!;
  const order: Shop['order'] = async (caller, item, id) => {
    const [redis, { hash, field }] = [connections[caller]!, item];
    await redis.call('watch', hash);
    requireStock(await redis.call('hget', hash, field));
    const writes = [
      ['hincrby', hash, field, -1],
      ['hset', `orders/${id}`, 'item', field],
      ['rpush', 'outbox', id],
    ];
    const replies = await redis.multi(writes).exec();
    for (const [error] of replies ?? []) if (error) throw error;
    return replies ?? order(caller, item, id);
  };
  return {
    async reset(items) {
      await first.call('flushall');
      await Promise.all(items.map(({ hash, field }) => first.call('hset', hash, field, initialStock)));
    },
    order,
    stockOf: ({ hash, field }) => first.call('hget', hash, field),
    close: () => connections.map((redis) => redis.disconnect()),
  };
}

interface PgClient {
  query(query: string | { name: string; text: string }, values?: unknown[]): Promise<{ rows: { count?: number }[] }>;
}

interface PgPool extends PgClient {
  connect(): Promise<PgClient & { release(): void }>;
  end(): Promise<void>;
}

const schema = `
  DROP TABLE IF EXISTS stock, orders, outbox;
  CREATE TABLE stock (item text PRIMARY KEY, count integer);
  CREATE TABLE orders (id text PRIMARY KEY, item text);
  CREATE TABLE outbox (position bigserial PRIMARY KEY, id text)`;

/** `pg` prepares a statement with a name once for each connection. */
const statements = {
  read: { name: 'read', text: 'SELECT count FROM stock WHERE item = $1 FOR UPDATE' },
  take: { name: 'take', text: 'UPDATE stock SET count = count - 1 WHERE item = $1' },
  store: { name: 'store', text: 'INSERT INTO orders VALUES ($1, $2)' },
  append: { name: 'append', text: 'INSERT INTO outbox (id) VALUES ($1)' },
};

export function throughPg({ host, port }: Address, callers: number): Shop {
  const { Pool } = loadPackage<{ Pool: new (options: object) => PgPool }>('test/redis', 'pg');
  const pool = new Pool({ host, port, user: POSTGRES_USER, database: 'postgres', max: callers });
  return {
    async reset(items) {
      await pool.query(schema);
      await pool.query('INSERT INTO stock SELECT unnest($1::text[]), $2', [
        items.map(({ field }) => field),
        initialStock,
      ]);
      await pool.query('ANALYZE stock');
    },
    async order(_, { field }, id) {
      const client = await pool.connect();
      try {
        await client.query('BEGIN');
        requireStock((await client.query(statements.read, [field])).rows[0]?.count);
        await client.query(statements.take, [field]);
        await client.query(statements.store, [id, field]);
        await client.query(statements.append, [id]);
        await client.query('COMMIT');
      } finally {
        client.release();
      }
    },
    stockOf: async ({ field }) => (await pool.query('SELECT count FROM stock WHERE item = $1', [field])).rows[0]?.count,
    close: () => pool.end(),
  };
}
