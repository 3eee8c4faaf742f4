/**
 * The options of an embedded node. They are checked at run time, because most programs that pass them are JavaScript: a
 * wrong value would else end the node later, or begin a cluster where the node should join one. The limits are those of
 * the flags.
 */
import { isIPv6 } from 'node:net';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { inspect } from 'node:util';
import { isLoopback, isWildcard, parseAddress } from '../client/address.js';
import { connectionLimit } from '../env/descriptors.js';
import { memoryOfProcess } from '../env/memory.js';
import { defaultNodeOptions, type LogLevel, type NodeLog, readModes } from '../node/options.js';
import { policyOf, type TlsMode, tlsModes } from '../node/tls.js';
import { MAX_LIMIT_BYTES } from '../protocol/cluster.js';
import { isMasterName, masterNameForm } from '../protocol/sentinel.js';
import type { PlainOptions, ThreadOptions } from './messages.js';

/** The files are read again when they change. */
export interface EmbeddedTls {
  /** File with the node's certificate. */
  readonly cert: string;
  readonly key: string;
  /** File with the authorities that sign the certificates of nodes and clients. */
  readonly ca: string;
  /** File with the authorities of nodes, if those in `ca` sign for clients only. */
  readonly peerCa?: string;
  /** For the change of a running cluster to TLS; `require` by default. */
  readonly mode?: TlsMode;
}

export interface EmbeddedOptions extends Partial<PlainOptions> {
  /** Folder for the node's data. */
  readonly dataDir: string;
  /** Allows a host that other machines can reach. The node then serves every client that reaches its port. */
  readonly insecure?: boolean;
  readonly tls?: EmbeddedTls;
  /** Gets the node's log. Without it, warnings and errors go to standard error. */
  readonly log?: (level: LogLevel, text: string) => void;
}

/** What an option may be, for the error, and whether a value is that. */
type Check = readonly [form: string, fits: (value: unknown) => boolean];

const isWhole = (value: unknown, least: number, maximum: number): boolean =>
  Number.isInteger(value) && (value as number) >= least && (value as number) <= maximum;
const whole = (least: number, maximum: number): Check => [
  `a whole number from ${least} to ${maximum}`,
  (value) => isWhole(value, least, maximum),
];
const oneOf = (...all: readonly string[]): Check => [
  all.map((one) => `'${one}'`).join(' or '),
  (value) => all.includes(value as string),
];
const text = (form: string): Check => [form, (value) => typeof value === 'string' && value !== ''];

function isAddress(value: unknown): boolean {
  try {
    return typeof value === 'string' && parseAddress(value).port > 0;
  } catch {
    return false;
  }
}

function isPeer(peer: unknown): boolean {
  const { id, address } = (peer ?? {}) as Partial<Record<string, unknown>>;
  return isWhole(id, 1, 65_535) && isAddress(address);
}

/** No two members have the same id or address. */
function arePeers(list: unknown): boolean {
  if (!Array.isArray(list) || !list.every(isPeer)) return false;
  return ['id', 'address'].every((field) => new Set(list.map((peer) => peer[field])).size === list.length);
}

const isHost = (value: unknown): boolean =>
  typeof value === 'string' && value !== '' && (isIPv6(value) || !value.includes(':'));

const isRange = (value: unknown): boolean =>
  Array.isArray(value) && value.length === 2 && value.every((ms) => isWhole(ms, 10, 600_000)) && value[0] < value[1];

function isTls(value: unknown): boolean {
  const { cert, key, ca, peerCa = ca, mode = 'require', ...others } = (value ?? {}) as Partial<Record<string, unknown>>;
  const isFile = (name: unknown) => typeof name === 'string' && name !== '';
  return (
    [cert, key, ca, peerCa].every(isFile) && tlsModes.includes(mode as TlsMode) && Object.keys(others).length === 0
  );
}

const checks: Readonly<Record<string, Check>> = {
  dataDir: text("the name of the folder for the node's data"),
  id: whole(1, 65_535),
  host: ['an address or a name, without a port', isHost],
  publicHost: ['an address or a name, without a port', isHost],
  port: whole(0, 65_535),
  peers: [
    "a list such as [{ id: 1, address: '10.0.0.1:8080' }], with an id and an address of its own for each",
    arePeers,
  ],
  join: ["a list of addresses such as ['10.0.0.1:8080']", (list) => Array.isArray(list) && list.every(isAddress)],
  firstNode: ["an address such as '10.0.0.1:8080'", isAddress],
  store: oneOf('wasm', 'js'),
  read: oneOf(...readModes),
  masterName: [masterNameForm, isMasterName],
  requestTimeoutMs: whole(10, 3_600_000),
  transactionIdleMs: whole(10, 86_400_000),
  heartbeatMs: whole(5, 60_000),
  electionMs: ['a range of milliseconds such as [400, 800]', isRange],
  memoryLimitBytes: whole(1_048_576, Number.MAX_SAFE_INTEGER),
  memoryBytes: whole(1_048_576, Number.MAX_SAFE_INTEGER),
  snapshotLogBytes: whole(4_096, 2 ** 40),
  maxConnections: whole(1, 65_000),
  insecure: ['true or false', (value) => typeof value === 'boolean'],
  tls: [
    "the names of files, such as { cert: 'node.pem', key: 'node.key', ca: 'ca.pem' }, with peerCa, or the mode 'accept', 'dial' or 'require'",
    isTls,
  ],
  log: ['a function (level, text) => …', (value) => typeof value === 'function'],
};

/** Returns all options of the node. Throws TypeError for one that is unknown, missing or wrong. */
export function checkedOptions(
  { insecure = false, tls, ...given }: Omit<EmbeddedOptions, 'log'>,
  log: NodeLog,
): ThreadOptions {
  // An option that is undefined is one that is not there.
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
    tls: tls && { files: files as EmbeddedTls, policy },
  };
}

/** Lowers the limits to what the store, the machine or container, and the system allow, as the command line does. */
function resourceLimits({ memoryLimitBytes, memoryBytes, maxConnections }: PlainOptions, log: NodeLog) {
  if (memoryLimitBytes > MAX_LIMIT_BYTES)
    log('warn', `memoryLimitBytes is lowered from ${memoryLimitBytes} to its maximum, ${MAX_LIMIT_BYTES} (3GiB)`);
  return {
    memoryLimitBytes: Math.min(memoryLimitBytes, MAX_LIMIT_BYTES),
    memoryBytes: Math.min(memoryBytes ?? Number.POSITIVE_INFINITY, memoryOfProcess()),
    ...connectionLimit(maxConnections),
  };
}

/** Checks each option by itself. */
export function checkEach(options: EmbeddedOptions): void {
  for (const [name, value] of [['dataDir', options?.dataDir] as const, ...Object.entries(options ?? {})]) {
    const check = checks[name];
    if (!check) throw new TypeError(`startNode has no option '${name}'; it has ${Object.keys(checks).join(', ')}`);
    const [form, fits] = check;
    if (value === undefined && name !== 'dataDir') continue;
    if (fits(value)) continue;
    // `tls` may hold a private key, and errors end up in logs.
    const found = name === 'tls' ? '' : `, not ${shown(value)}`;
    throw new TypeError(`the option '${name}' of startNode is ${form}${found}`);
  }
}

/** A node names flags in its messages. This names the options of the same meaning in their place. */
export const withOptions = (message: string): string =>
  message.replace(/(?<=^|[ (])--([a-z-]+)/g, (flag, words: string) => {
    const name = words.replace(/^tls-/, 'tls.').replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
    const option = [name, `${name}Bytes`].find((one) => Object.hasOwn(checks, one.split('.')[0]!));
    return option === undefined ? flag : `'${option}'`;
  });

function shown(value: unknown): string {
  if (typeof value === 'number' || typeof value === 'bigint') return inspect(value);
  return typeof value === 'function' ? 'a function' : (JSON.stringify(value) ?? 'missing');
}
