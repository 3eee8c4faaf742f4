/**
 * An order transaction through `connect`, beside a replicated PostgreSQL, a script, and WATCH and MULTI (shops.ts).
 * All callers are in this process, and order items at random.
 */
import type { Address } from '../../../src/client/address.js';
import { cpuMicros } from '../cpu.js';
import { type Fleet, programOf, type ServiceName, serviceNames } from '../fleet.js';
import { programVersion } from '../programs.js';
import type { Table } from '../results.js';
import { figure, medianRateText, spreadText } from '../text.js';
import { measureAlternately, repeat, type Scenario, warmUp } from './scenario.js';
import {
  type Item,
  initialStock,
  type Shop,
  throughConnect,
  throughIoredis,
  throughPg,
  throughScript,
} from './shops.js';

const itemsIn = (count: number, hashOf: (n: number) => string): Item[] =>
  Array.from({ length: count }, (_, n) => ({ hash: hashOf(n), field: `item${n}` }));

interface Layout {
  readonly items: readonly Item[];
  readonly callers: number;
}

const usualCallers = 16;
const separateKeys = itemsIn(1_000, (n) => `stock/${n}`);
const layouts: Readonly<Record<string, Layout>> = {
  '1,000 separate keys': { items: separateKeys, callers: usualCallers },
  'the same, 64 callers': { items: separateKeys, callers: 64 },
  '1,000 fields of one hash': { items: itemsIn(1_000, () => 'stock'), callers: usualCallers },
  'one hot field': { items: itemsIn(1, () => 'stock'), callers: usualCallers },
};

interface Side {
  readonly title: string;
  readonly server: ServiceName;
  open(address: Address, callers: number): Shop;
}

const side = (server: ServiceName, client: string, open: Side['open']): Side => ({
  title: `${serviceNames[server]}, ${client}`,
  server,
  open,
});

const baseline = side('postgres', 'SELECT FOR UPDATE', throughPg);
const allSides = [
  side('three', 'db.transaction', (address) => throughConnect(address, true)),
  side('three', 'db.transaction, writes not awaited', (address) => throughConnect(address, false)),
  side('three', 'a script', throughScript),
  side('three', 'WATCH and MULTI', throughIoredis),
  baseline,
  side('redisDisk', 'WATCH and MULTI', throughIoredis),
];

async function warmUpSide(fleet: Fleet, { server, open }: Side): Promise<void> {
  const items = separateKeys.slice(0, 2);
  const shop = open((await fleet.get(server)).service.targets[0]!, items.length);
  let orders = 0;
  try {
    await shop.reset(items);
    await warmUp(items.map((item, caller) => () => shop.order(caller, item, String(orders++))));
  } finally {
    await shop.close();
  }
}

async function measureSide(fleet: Fleet, { title, server, open }: Side, { items, callers }: Layout, seconds: number) {
  const { targets, pids } = (await fleet.get(server)).service;
  const shop = open(targets[0]!, callers);
  let orders = 0;
  const anyItem = () => items[Math.floor(Math.random() * items.length)]!;
  const calls = Array.from({ length: callers }, (_, caller) => () => shop.order(caller, anyItem(), String(orders++)));
  try {
    await shop.reset(items);
    // The clients are new, and connecting, opening sessions and preparing statements must not be measured.
    await repeat(calls, seconds / 4);
    const serverCpu = () => cpuMicros(pids) ?? Number.NaN;
    const [serverBefore, clientBefore] = [serverCpu(), process.cpuUsage()];
    const { count, rate } = await repeat(calls, seconds);
    const [serverMicros, { user, system }] = [(serverCpu() - serverBefore) / count, process.cpuUsage(clientBefore)];
    const stocks = await Promise.all(items.map((item) => shop.stockOf(item)));
    const sold = stocks.reduce((sum: number, stock) => sum + initialStock - Number(stock), 0);
    if (sold !== orders) throw new Error(`${title}: ${orders} orders have taken ${sold} items`);
    return { rate, serverMicros, clientMicros: (user + system) / count };
  } finally {
    await shop.close();
  }
}

export const transactions: Scenario = {
  name: 'transactions',
  title: `Transactions with one read and three writes, ${usualCallers} callers`,
  programs: ['postgres', 'redis-server'],
  async measure(fleet, { rounds, seconds }) {
    const sides = allSides.filter(({ server }) => !programOf[server] || programVersion(programOf[server]));
    for (const one of sides) await warmUpSide(fleet, one);
    const tables: Table[] = [];
    for (const [name, layout] of Object.entries(layouts)) {
      const medians = await measureAlternately(sides, rounds, (one) => measureSide(fleet, one, layout, seconds));
      const baselineRate = medians[sides.indexOf(baseline)]?.rate;
      const rows = medians.map((one, i) => [
        sides[i]!.title,
        medianRateText(one, 'rate'),
        baselineRate ? (one.rate / baselineRate).toFixed(2) : '',
        ...(['serverMicros', 'clientMicros'] as const).map((cpu) =>
          Number.isFinite(one[cpu]) ? figure(one[cpu]) + spreadText(one.spread[cpu]) : '',
        ),
      ]);
      tables.push([[name, 'commits', 'ratio', 'server CPU µs', 'client CPU µs'], ...rows]);
    }
    return tables;
  },
};
