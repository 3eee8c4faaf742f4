/** A table with one unique and one ordinary index, beside a replicated PostgreSQL. All callers are in this process. */
import { randomUUID } from 'node:crypto';
import type { Address } from '../../../src/client/address.js';
import { connect, defineTable, unchecked } from '../../../src/client/client.js';
import { type Fleet, type ServiceName, serviceNames } from '../fleet.js';
import { POSTGRES_USER } from '../postgres.js';
import { loadPackage } from '../programs.js';
import type { Medians } from '../results.js';
import { medianRateText } from '../text.js';
import { measureAlternately, repeat, type Scenario, type Settings, warmUp } from './scenario.js';

const [callers, records, users, pageSize, recordsPerLoad] = [16, 100_000, 1_000, 20, 500];

type Booking = { id: string; code: string; userId: string; day: number; note: string };

const anyUser = (): string => `user${Math.floor(Math.random() * users)}`;
const newBooking = (): Booking => ({
  id: randomUUID(),
  code: randomUUID(),
  userId: anyUser(),
  day: Math.floor(Math.random() * 1_000),
  note: 'x'.repeat(100),
});

interface Store {
  load(bookings: readonly Booking[]): Promise<unknown>;
  insert(booking: Booking): Promise<unknown>;
  /** The user's latest bookings. */
  page(userId: string): Promise<readonly unknown[]>;
  getBy(code: string): Promise<unknown>;
  close(): Promise<void>;
}

const Bookings = defineTable('bookings', {
  schema: unchecked<Booking>(),
  unique: { code: ['code'] },
  indexes: { byUser: ['userId', 'day'] },
});

async function openDistributed(address: Address): Promise<Store> {
  const db = connect(address, { timeoutMs: 60_000 });
  const bookings = db.table(Bookings);
  await bookings.sync();
  return {
    load: (batch) => Promise.all(batch.map((booking) => bookings.insert(booking))),
    insert: (booking) => bookings.insert(booking),
    page: async (userId) =>
      (await bookings.page('byUser', { where: { userId }, reverse: true, limit: pageSize })).items,
    getBy: (code) => bookings.getBy('code', { code }),
    close: () => db.close(),
  };
}

interface Pool {
  query(statement: string | object, values?: readonly unknown[]): Promise<{ rows: unknown[] }>;
  end(): Promise<void>;
}

async function openPostgres({ host, port }: Address): Promise<Store> {
  const pg = loadPackage<{ Pool: new (options: object) => Pool }>('test/redis', 'pg');
  const pool = new pg.Pool({ host, port, user: POSTGRES_USER, database: 'postgres', max: callers });
  await pool.query(`
    CREATE TABLE bookings (id text PRIMARY KEY, code text UNIQUE, "userId" text, day integer, note text);
    CREATE INDEX ON bookings ("userId", day)`);
  const load = 'INSERT INTO bookings SELECT * FROM json_populate_recordset(null::bookings, $1)';
  const insert = { name: 'insert', text: 'INSERT INTO bookings VALUES ($1, $2, $3, $4, $5)' };
  const page = { name: 'page', text: `SELECT * FROM bookings WHERE "userId" = $1 ORDER BY day DESC LIMIT ${pageSize}` };
  const getBy = { name: 'getBy', text: 'SELECT * FROM bookings WHERE code = $1' };
  return {
    load: (batch) => pool.query(load, [JSON.stringify(batch)]),
    insert: (booking) => pool.query(insert, Object.values(booking)),
    page: async (userId) => (await pool.query(page, [userId])).rows,
    getBy: async (code) => (await pool.query(getBy, [code])).rows[0],
    close: () => pool.end(),
  };
}

async function readPage(store: Store): Promise<void> {
  const { length } = await store.page(anyUser());
  if (length !== pageSize) throw new Error(`a page has ${length} records`);
}

type Calls = Readonly<Record<string, (store: Store, loaded: readonly Booking[]) => Promise<unknown>>>;

const mix: Calls = {
  'four pages to one insert': (store) => (Math.random() < 0.8 ? readPage(store) : store.insert(newBooking())),
};

const allCalls: Calls = {
  [`a page of ${pageSize} records`]: readPage,
  async 'a record by a unique value'(store, loaded) {
    const { code } = loaded[Math.floor(Math.random() * records)]!;
    if (!(await store.getBy(code))) throw new Error(`no record has the code ${code}`);
  },
  ...mix,
  'an insert': (store) => store.insert(newBooking()),
};

interface Column {
  readonly title: string;
  open(): Promise<Store>;
}

const columnOf = (fleet: Fleet, server: ServiceName): Column => ({
  title: serviceNames[server],
  open: async () =>
    (server === 'postgres' ? openPostgres : openDistributed)((await fleet.get(server)).service.targets[0]!),
});

/** The ratio is that of the first column to the last. */
const rowOf = (title: string, medians: readonly Medians<'rate'>[]): string[] => [
  title,
  ...medians.map((one) => medianRateText(one, 'rate')),
  (medians[0]!.rate / medians.at(-1)!.rate).toFixed(2),
];

async function measureCalls(calls: Calls, columns: readonly Column[], { rounds, seconds }: Settings) {
  const sides: { title: string; store: Store }[] = [];
  const loaded = Array.from({ length: records }, newBooking);
  try {
    for (const { title, open } of columns) {
      const store = await open();
      sides.push({ title, store });
      for (let n = 0; n < records; n += recordsPerLoad) await store.load(loaded.slice(n, n + recordsPerLoad));
    }
    const table = [['', ...sides.map(({ title }) => title), 'ratio']];
    for (const [title, call] of Object.entries(calls)) {
      const callsOf = (store: Store) => Array(callers).fill(() => call(store, loaded));
      for (const { store } of sides) await warmUp(callsOf(store));
      const medians = await measureAlternately(sides, rounds, ({ store }) => repeat(callsOf(store), seconds));
      table.push(rowOf(title, medians));
    }
    const loadOf = (store: Store) => () => store.load(Array.from({ length: recordsPerLoad }, newBooking));
    const loads = await measureAlternately(sides, rounds, async ({ store }) => ({
      rate: recordsPerLoad * (await repeat([loadOf(store)], seconds)).rate,
    }));
    table.push(rowOf(`records loaded, ${recordsPerLoad} at a time`, loads));
    return [table];
  } finally {
    await Promise.all(sides.map(({ store }) => store.close()));
  }
}

export const tables: Scenario = {
  name: 'tables',
  title: `A table of ${records.toLocaleString('en')} records, ${callers} callers`,
  programs: ['postgres'],
  measure(fleet, settings) {
    const columns = fleet.withBaseline(['three', 'postgres']).map((server) => columnOf(fleet, server));
    return measureCalls(allCalls, columns, settings);
  },
};
