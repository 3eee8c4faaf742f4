/**
 * The options of an embedded node. They are checked at run time, because most programs that pass them are JavaScript: a
 * wrong value would otherwise stop the node later, or bootstrap a cluster where the node should join one. The options
 * and their bounds are the rows of src/core/config/option-table.ts.
 */
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { inspect } from 'node:util';
import { isLoopback, isWildcard, parseAddress } from '../../client/address.js';
import {
  type EmbeddedTls,
  type launchOptionTable,
  type OptionRow,
  type OptionValues,
  optionTable,
  type TlsMode,
  tlsModes,
} from '../../core/config/option-table.js';
import { defaultNodeOptions, type NodeLog } from '../../core/config/options.js';
import { connectionLimit } from '../../shared/env/descriptors.js';
import { memoryOfProcess } from '../../shared/env/memory.js';
import { isPortUrl, portUrlForm } from '../../shared/protocol/address.js';
import { cacheListForm, isCacheList, MAX_LIMIT_BYTES } from '../../shared/protocol/cluster.js';
import { isMasterName, masterNameForm } from '../../shared/protocol/sentinel.js';
import { policyOf } from '../server/tls.js';
import type { PlainOptions, ThreadOptions } from './messages.js';

type LaunchOptions = OptionValues<typeof launchOptionTable, { api: unknown }>;

export interface EmbeddedOptions extends Partial<PlainOptions>, Partial<LaunchOptions> {
  /** Directory for the node's data. */
  readonly dataDir: string;
}

/** The options of `startNode`, by name. */
export const apiRows = new Map(Object.entries(optionTable).filter(([, row]) => row.api === undefined));

/** A description of the valid values, for errors and the docs, and the test for them. */
type Check = readonly [form: string, isValid: (value: unknown) => boolean];

const isIntegerBetween = (value: unknown, min: number, max: number): boolean =>
  Number.isInteger(value) && (value as number) >= min && (value as number) <= max;

const isName = (value: unknown): value is string => typeof value === 'string' && value !== '';

function isAddress(value: unknown): boolean {
  try {
    return typeof value === 'string' && parseAddress(value).port > 0;
  } catch {
    return false;
  }
}

function isPeer(peer: unknown): boolean {
  const { id, address } = (peer ?? {}) as Partial<Record<string, unknown>>;
  return isIntegerBetween(id, 1, 65_535) && isAddress(address);
}

/** Whether `list` is a list of valid peers with unique ids and addresses. */
function arePeers(list: unknown): boolean {
  if (!Array.isArray(list) || !list.every(isPeer)) return false;
  return ['id', 'address'].every((field) => new Set(list.map((peer) => peer[field])).size === list.length);
}

function isTls(value: unknown): boolean {
  const { cert, key, ca, peerCa = ca, mode = 'require', ...others } = (value ?? {}) as Partial<Record<string, unknown>>;
  return (
    [cert, key, ca, peerCa].every(isName) && tlsModes.includes(mode as TlsMode) && Object.keys(others).length === 0
  );
}

/** The checks of the types without bounds or choices. */
const plainChecks = {
  switch: ['true or false', (value) => typeof value === 'boolean'],
  host: ['an address or a name, without a port', (value) => isName(value) && (isIPv6(value) || !value.includes(':'))],
  address: ["an address such as '10.0.0.1:8080'", isAddress],
  addresses: ["a list of addresses such as ['10.0.0.1:8080']", (list) => Array.isArray(list) && list.every(isAddress)],
  prefixes: [cacheListForm, isCacheList],
  peers: [
    "a list such as [{ id: 1, address: '10.0.0.1:8080' }], with an id and an address of its own for each",
    arePeers,
  ],
  directory: ["the name of the directory for the node's data", isName],
  file: ['the name of a file', isName],
  masterName: [masterNameForm, isMasterName],
  url: [portUrlForm, isPortUrl],
  tls: [
    "the names of files, such as { cert: 'node.pem', key: 'node.key', ca: 'ca.pem' }, with peerCa, or the mode 'accept', 'dial' or 'require'",
    isTls,
  ],
  log: ['a function (level, text) => …', (value) => typeof value === 'function'],
} as const satisfies Record<string, Check>;

export function checkOf(row: OptionRow): Check {
  if (row.type === 'choice')
    return [row.choices.map((one) => `'${one}'`).join(' or '), (value) => row.choices.includes(value as string)];
  if (!('bounds' in row)) return plainChecks[row.type];
  const [min, max] = [row.bounds[0], row.apiMax ?? row.bounds[1]];
  const isInBounds = (value: unknown) => isIntegerBetween(value, min, max);
  if (row.type !== 'range') return [`a whole number from ${min} to ${max}`, isInBounds];
  return [
    'a range of milliseconds such as [400, 800]',
    (value) => Array.isArray(value) && value.length === 2 && value.every(isInBounds) && value[0] < value[1],
  ];
}

/** Returns all options of the node. Throws TypeError for one that is unknown, missing or wrong. */
export function checkedOptions(
  { insecure = false, tls, ...given }: Omit<EmbeddedOptions, 'log'>,
  log: NodeLog,
): ThreadOptions {
  // An undefined option counts as absent.
  const chosen = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  const options = { ...defaultNodeOptions, ...(chosen as typeof given) };
  const { host, heartbeatMs, electionMs, peers, join, dataDir } = options;
  const { mode = 'require', ...files } = tls ?? {};
  if (!isLoopback(host) && !insecure && !(tls && mode === 'require'))
    throw new TypeError(
      `other machines can reach the host ${host}; pass tls, or insecure: true to serve every client that reaches the port`,
    );
  if (electionMs[0] < 2 * heartbeatMs)
    throw new TypeError(
      `electionMs must begin at ${2 * heartbeatMs} or more, twice heartbeatMs, not at ${electionMs[0]}`,
    );
  if (peers && join) throw new TypeError('peers begin a cluster, join enters one; pass one of them');
  const policy = policyOf(mode, !isLoopback(host) && !insecure);
  return {
    ...(isWildcard(host) && { publicHost: hostname() }),
    ...options,
    ...resourceLimits(options, log),
    dataDir: resolve(dataDir),
    insecure,
    tls: tls && { files: files as EmbeddedTls, policy },
  };
}

/** Lowers the limits to what the store, the machine or container, and the system allow, as the command line does. */
function resourceLimits({ memoryLimitBytes, memoryBytes, maxConnections }: PlainOptions, log: NodeLog) {
  if (memoryLimitBytes > MAX_LIMIT_BYTES)
    log('warn', `memoryLimitBytes is lowered from ${memoryLimitBytes} to its maximum, ${MAX_LIMIT_BYTES} (32GiB)`, {
      event: 'memory.option-lowered',
      limitBytes: MAX_LIMIT_BYTES,
    });
  return {
    memoryLimitBytes: Math.min(memoryLimitBytes, MAX_LIMIT_BYTES),
    memoryBytes: Math.min(memoryBytes ?? Number.POSITIVE_INFINITY, memoryOfProcess()),
    ...connectionLimit(maxConnections),
  };
}

/** Checks each option by itself. */
export function checkEachOption(options: EmbeddedOptions): void {
  for (const [name, value] of [['dataDir', options?.dataDir] as const, ...Object.entries(options ?? {})]) {
    const row = apiRows.get(name);
    if (!row) throw new TypeError(`startNode has no option '${name}'; it has ${[...apiRows.keys()].join(', ')}`);
    const [form, isValid] = checkOf(row);
    if (value === undefined ? !row.required : isValid(value)) continue;
    // Omit the value of `tls`: it may hold a private key, and errors end up in logs.
    const found = name === 'tls' ? '' : `, not ${describeValue(value)}`;
    throw new TypeError(`the option '${name}' of startNode is ${form}${found}`);
  }
}

/** Replaces the flags in a node's message with the equivalent options of `startNode`. */
export const flagsToOptionNames = (message: string): string =>
  message.replace(/(?<=^|[ (])--[a-z-]+/g, (flag) => {
    const [key, row] = Object.entries(optionTable).find(([, one]) => one.flag?.split(' ')[0] === flag) ?? [];
    return row === undefined || row.api === false ? flag : `'${row.api ?? key}'`;
  });

function describeValue(value: unknown): string {
  if (typeof value === 'number' || typeof value === 'bigint') return inspect(value);
  return typeof value === 'function' ? 'a function' : (JSON.stringify(value) ?? 'missing');
}
