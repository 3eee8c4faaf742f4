/**
 * What the comparison measures. A row is one workload, run on several servers in turn. The rows of the first section
 * have numbers; each other section varies one thing, and can be chosen by its name.
 */

import type { ProtocolName } from '../../src/apps/bench/protocols/protocol.js';
import type { LoadScript } from '../../src/apps/bench/scripts.js';
import type { ServiceName } from './fleet.js';
import { BULK_JOBS, type QueueLoad } from './queues.js';

export interface Work {
  readonly command: 'SET' | 'GET' | LoadScript | QueueLoad;
  readonly clients: number;
  /** Requests in flight on each connection. */
  readonly pipeline?: number;
  readonly valueSize?: number;
  /** Requests a second of all clients; default: each client sends when it has its reply. */
  readonly rate?: number;
  /** Defaults to the server's own protocol (`protocolOf`). */
  readonly protocol?: ProtocolName;
  /** What other clients do meanwhile. They are not measured. */
  readonly beside?: BackgroundLoad;
}

export interface BackgroundLoad {
  readonly name: string;
  readonly clients: number;
  /** Requests in flight on each connection; 0 means idle connections. */
  readonly pipeline: number;
  /** The script to run. Without one, the requests are SETs. */
  readonly script?: LoadScript;
}

export interface Row {
  readonly name: string;
  readonly work: Work;
  /** The servers to measure. The first is compared with the others. */
  readonly servers: readonly ServiceName[];
}

export interface Section {
  readonly name: string;
  readonly title: string;
  readonly rows: readonly Row[];
}

const beside: readonly ServiceName[] = ['three', 'etcd', 'redisDisk'];

const workloads: readonly (readonly [Work, readonly ServiceName[]])[] = [
  [{ command: 'SET', clients: 100 }, ['three', 'etcd']],
  [{ command: 'SET', clients: 1_000 }, ['three', 'etcd', 'bare']],
  [{ command: 'SET', clients: 1 }, ['three', 'etcd']],
  [{ command: 'GET', clients: 100 }, ['three', 'etcd', 'bare']],
  [{ command: 'SET', clients: 50, protocol: 'resp' }, ['three', 'redisDisk']],
  [{ command: 'SET', clients: 50, pipeline: 32, protocol: 'resp' }, ['three', 'redisDisk']],
  [{ command: 'GET', clients: 50, pipeline: 32, protocol: 'resp' }, ['three', 'redisMemory']],
];

const backgroundLoads: readonly (BackgroundLoad | undefined)[] = [
  undefined,
  { name: '10,000 idle connections', clients: 10_000, pipeline: 0 },
  { name: '5,000 busy clients', clients: 5_000, pipeline: 1 },
  { name: 'one client that floods', clients: 1, pipeline: 10_000 },
  { name: '200 clients that flood', clients: 200, pipeline: 1_000 },
];

const scriptLoad: BackgroundLoad = {
  name: '50 clients of scripts',
  clients: 50,
  pipeline: 1,
  script: 'counter script',
};

const scriptWorks: readonly Work[] = [
  { command: 'counter script', clients: 1 },
  { command: 'counter script', clients: 1, pipeline: 100 },
  { command: 'counter script', clients: 50 },
  { command: 'script of 100,000 GETs', clients: 1 },
  { command: 'SET', clients: 100, rate: 1_000 },
  { command: 'SET', clients: 100, rate: 1_000, beside: scriptLoad },
];

const queueWorks: readonly (readonly [QueueLoad, pipeline: number])[] = [
  ['BullMQ add', 100],
  ['BullMQ addBulk', 1],
  ['BullMQ process', 100],
  ['BullMQ process', 10],
  ['BullMQ process', 1],
];

export const sections: readonly Section[] = [
  {
    name: 'table',
    title: 'Beside etcd and Redis',
    rows: workloads.map(([work, servers], i) => ({ name: String(i + 1), work, servers })),
  },
  {
    name: 'scripts',
    title: 'Scripts, and SET beside them',
    rows: scriptWorks.map((work, i) => ({
      name: `scripts-${i}`,
      work: { ...work, protocol: 'resp' },
      servers: ['three', 'redisDisk'],
    })),
  },
  {
    name: 'queues',
    title: 'Jobs of BullMQ',
    rows: queueWorks.map(([command, pipeline], i) => ({
      name: `queues-${i}`,
      work: { command, clients: 1, pipeline, protocol: 'resp' },
      servers: ['three', 'redisDisk', 'postgres'],
    })),
  },
  {
    name: 'connections',
    title: 'SET by number of connections',
    rows: [1, 10, 100, 1_000, 5_000].map((clients) => ({
      name: `connections-${clients}`,
      work: { command: 'SET', clients },
      servers: beside,
    })),
  },
  {
    name: 'sizes',
    title: 'SET by size of the value, 10 clients',
    rows: [10, 1_024, 16_384, 131_072, 1_048_576].map((valueSize) => ({
      name: `sizes-${valueSize}`,
      work: { command: 'SET', clients: 10, valueSize },
      servers: beside,
    })),
  },
  {
    name: 'rates',
    title: 'SET at fixed rates, 100 connections',
    rows: [1_000, 2_000, 4_000, 8_000].map((rate) => ({
      name: `rates-${rate}`,
      work: { command: 'SET', clients: 100, rate },
      servers: beside,
    })),
  },
  {
    name: 'strain',
    title: 'SET at 1,000/s from 100 connections, while others strain the servers',
    rows: backgroundLoads.map((beside, i) => ({
      name: `strain-${i}`,
      work: { command: 'SET', clients: 100, rate: 1_000, ...(beside ? { beside } : {}) },
      servers: ['three', 'redisDisk'],
    })),
  },
  {
    name: 'nodes',
    title: 'Clusters of 1, 3 and 5 nodes',
    rows: (['SET', 'GET'] as const).map((command) => ({
      name: `nodes-${command}`,
      work: { command, clients: 100 },
      servers: ['one', 'three', 'five'],
    })),
  },
  {
    name: 'protocols',
    title: 'Both protocols, plain and with TLS',
    rows: (['SET', 'GET'] as const).flatMap((command) =>
      (['line', 'resp'] as const).map((protocol) => ({
        name: `protocols-${command}-${protocol}`,
        work: { command, clients: 100, protocol },
        servers: ['three', 'encrypted'],
      })),
    ),
  },
  {
    name: 'tls',
    title: 'What TLS costs a bare server',
    rows: [1, 100].map((clients) => ({
      name: `tls-${clients}`,
      work: { command: 'GET', clients },
      servers: ['bareEncrypted', 'bare'],
    })),
  },
];

/** The valid values of `--rows`. */
export const choices: readonly string[] = sections.flatMap(({ name, rows }) =>
  name === 'table' ? [name, ...rows.map((row) => row.name)] : [name],
);

/** `--rows` also takes each single row, such as `queues-0`. */
export const isRow = (name: string): boolean => sections.some(({ rows }) => rows.some((row) => row.name === name));

/** The sections with the rows that were chosen, by name or by that of their section. */
export function selectSections(names: readonly string[]): readonly Section[] {
  return sections
    .map((section) => {
      const all = names.includes(section.name);
      return { ...section, rows: section.rows.filter(({ name }) => all || names.includes(name)) };
    })
    .filter(({ rows }) => rows.length > 0);
}

/** Describes a workload by its non-default settings, such as `SET, 50 clients, 32 pipelined`. */
export function workText({
  command,
  clients,
  pipeline = 1,
  valueSize = DEFAULT_VALUE,
  rate,
  protocol,
  beside,
}: Work): string {
  if (command === 'BullMQ add') return `${command}, ${pipeline} in flight`;
  if (command === 'BullMQ addBulk') return `${command}, ${BULK_JOBS.toLocaleString('en')} jobs a call`;
  if (command === 'BullMQ process') return `${command}, concurrency ${pipeline}`;
  const parts: string[] = [command, `${clients.toLocaleString('en')} ${clients === 1 ? 'client' : 'clients'}`];
  if (pipeline > 1) parts.push(`${pipeline} pipelined`);
  if (valueSize !== DEFAULT_VALUE) parts.push(bytesText(valueSize));
  if (rate !== undefined) parts.push(`${rate.toLocaleString('en')}/s`);
  if (protocol === 'resp') parts.push('RESP');
  if (beside) parts.push(`beside ${beside.name}`);
  return parts.join(', ');
}

export const DEFAULT_VALUE = 100;

function bytesText(bytes: number): string {
  if (bytes >= 2 ** 20) return `${bytes / 2 ** 20} MiB`;
  return bytes >= 1024 ? `${bytes / 1024} KiB` : `${bytes} B`;
}
