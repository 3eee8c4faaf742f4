/**
 * Settings that make ioredis and node-redis fail over from a killed or frozen leader, using the nodes as sentinels.
 * docs/reference/redis.md gives the reason for each setting. This file imports neither package.
 */
import type { checkServerIdentity } from 'node:tls';
import { isMasterName, masterNameForm } from '../shared/protocol/sentinel.js';
import { argumentError, checkNames } from './db/arguments.js';
import { type Addresses, type ConnectOptions, resolveCluster } from './db/connect.js';
import { hookOption, isVersion5, mayReconnect, subclassedClient } from './ioredis-setup.js';
import { loginOf } from './login.js';
import { identityCheck, pemTexts, type TlsOptions } from './tls.js';

export interface RedisClientOptions extends Pick<ConnectOptions, 'user' | 'password' | 'token' | 'database'> {
  /** Encrypts the connections. `{}` trusts the CAs that Node.js knows. */
  readonly tls?: Omit<TlsOptions, 'fingerprint'> | undefined;
  /** The nodes' `--master-name`; `mymaster` by default. */
  readonly masterName?: string | undefined;
}

export interface IoredisClientOptions extends RedisClientOptions {
  /** For BullMQ and Bull: commands wait for the next connection without a limit, and are sent again. */
  readonly queue?: boolean | undefined;
}

// The results have declared types: an inferred one adds `undefined` to each optional property, which the clients'
// types refuse under `exactOptionalPropertyTypes`.

type Nodes = { host: string; port: number }[];
type Login = { username?: string; password?: string };
type Tls = {
  ca?: string;
  cert?: string;
  key?: string;
  servername?: string;
  checkServerIdentity?: typeof checkServerIdentity;
};
type Socket = (Tls & { tls: true }) | { tls: false };

type IoredisSettings = Login & {
  sentinels: Nodes;
  name: string;
  db?: number;
  failoverDetector: boolean;
  sentinelCommandTimeout: number;
  sentinelReconnectStrategy: (attempt?: number) => number;
  retryStrategy?: (attempt?: number) => number | null;
  sentinelRetryStrategy?: (attempt?: number) => number;
  maxRetriesPerRequest?: null;
  autoResendUnfulfilledCommands?: boolean;
  /** Never set by `ioredisOptions`. An application may add it if the connection runs no blocking commands. */
  commandTimeout?: number;
  tls?: Tls;
  sentinelTLS?: Tls;
  enableTLSForSentinelMode?: boolean;
  sentinelUsername?: string;
  sentinelPassword?: string;
};

type NodeRedisSettings = {
  name: string;
  sentinelRootNodes: Nodes;
  maxCommandRediscovers: number;
  scanInterval: number;
  nodeClientOptions: Login & { socket: Socket; database?: number };
  sentinelClientOptions: Login & { pingInterval: number; socket: Socket & { socketTimeout: number } };
};

const optionNames = ['tls', 'user', 'password', 'token', 'masterName', 'database'];
/** Reconnects quickly for as long as a failover takes, then slowly, because BullMQ reports each failed attempt. */
const reconnectMs = (attempt = 0): number => (attempt <= 50 ? 100 : 1_000);

function backoffMs(this: object | undefined, attempt = 0): number | null {
  return mayReconnect(this) ? Math.min(25 * 2 ** attempt, 2_000) : null;
}

/**
 * By default, ioredis hears nothing from a restarted sentinel for a minute. Version 5 keeps that delay, because it does
 * not catch the failure of a repeated SUBSCRIBE, which then ends the process. A node that has just restarted is the
 * likeliest to be slow, or to be left in a failover. For the same reason, that command gets no timeout.
 */
function resubscribeMs(this: unknown, attempt = 0): number {
  // ioredis calls a retry strategy on the options of its connection.
  const options = this as { commandTimeout: unknown } | undefined;
  if (!options || !isVersion5(options)) return attempt <= 60 ? 1_000 : 10_000;
  options.commandTimeout = undefined;
  return 60_000;
}

/**
 * Creates a client of ioredis that follows the leader, and sends no write twice. `Redis` is the class that ioredis
 * exports, and `addresses` are as for `connect`. `settings` adds or overrides options of ioredis.
 */
export function createIoredis<R extends { readonly options: object }>(
  Redis: new (options: IoredisSettings) => R,
  addresses?: Addresses,
  options: IoredisClientOptions & { readonly settings?: R['options'] | undefined } = {},
): R {
  if (!Redis?.prototype?.setStatus || Redis.prototype.nodes)
    throw argumentError('the first argument of createIoredis', 'the class Redis of ioredis 5 or 6', Redis);
  checkNames('createIoredis', options, [...optionNames, 'queue', 'settings']);
  const { settings, ...others } = options;
  return subclassedClient(Redis, { ...ioredisSettings(addresses, others), ...settings });
}

/** The options for a package that creates its clients of ioredis itself, such as the `connection` of BullMQ. */
export function ioredisOptions(addresses?: Addresses, options: IoredisClientOptions = {}): IoredisSettings {
  checkNames('ioredisOptions', options, [...optionNames, 'queue']);
  return { ...ioredisSettings(addresses, options), ...hookOption() };
}

function ioredisSettings(addresses: Addresses | undefined, options: IoredisClientOptions): IoredisSettings {
  const { queue = false } = options;
  if (typeof queue !== 'boolean') throw argumentError('queue', 'true or false', queue);
  const { nodes, name, tls, login, database } = settingsOf(addresses, options);
  return {
    sentinels: nodes,
    name,
    ...(database ? { db: database } : {}),
    failoverDetector: true,
    sentinelCommandTimeout: 1_000,
    sentinelReconnectStrategy: resubscribeMs,
    ...(queue && { retryStrategy: reconnectMs, sentinelRetryStrategy: reconnectMs, maxRetriesPerRequest: null }),
    ...(!queue && { autoResendUnfulfilledCommands: false, retryStrategy: backoffMs }),
    ...(tls && { tls, sentinelTLS: tls, enableTLSForSentinelMode: true }),
    ...(login && { ...login, sentinelUsername: login.username, sentinelPassword: login.password }),
  };
}

/** The options for `createSentinel(…)` of node-redis 5 or newer. `addresses`: as for `connect`. */
export function nodeRedisOptions(addresses?: Addresses, options: RedisClientOptions = {}): NodeRedisSettings {
  if ((options as IoredisClientOptions | null)?.queue)
    throw new TypeError(
      "BullMQ cannot use node-redis' client for sentinels; use ioredisOptions(addresses, { queue: true })",
    );
  checkNames('nodeRedisOptions', options, optionNames);
  const { nodes, name, tls, login, database } = settingsOf(addresses, options);
  const socket = tls ? { ...tls, tls: true as const } : { tls: false as const };
  return {
    name,
    sentinelRootNodes: nodes,
    maxCommandRediscovers: 0,
    scanInterval: 30_000,
    nodeClientOptions: { ...login, socket, ...(database ? { database } : {}) },
    sentinelClientOptions: { ...login, pingInterval: 500, socket: { ...socket, socketTimeout: 2_000 } },
  };
}

function settingsOf(addresses: Addresses | undefined, options: RedisClientOptions) {
  const { masterName: name = 'mymaster' } = options;
  if (!isMasterName(name)) throw new TypeError(`masterName must be ${masterNameForm}`);
  const { nodes, tls, others } = resolveCluster(addresses, options);
  if (tls?.fingerprint !== undefined) throw new TypeError('Redis clients cannot check tls.fingerprint; pass tls.ca');
  const login = loginOf(others, 'the log-in');
  return {
    nodes,
    name,
    tls: tls && { ...pemTexts(tls), ...(tls.serverName !== undefined && identityCheck(tls.serverName)) },
    database: others.database,
    login: login && { username: login.user, password: login.password },
  };
}
