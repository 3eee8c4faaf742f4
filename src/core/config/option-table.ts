/**
 * The options of a node, one row each. Everything else derives from the rows: the flags with their environment
 * variables and help (src/cli/flag.ts), the checks of `startNode` (src/node/embed/options.ts), the types `NodeOptions`
 * and `EmbeddedOptions`, the defaults, and the tables in the docs (test/core/replica/option-table.test.ts).
 *
 * To add an option, add a row and read `options.<key>` in the node. The key of a row is the option's name in
 * `startNode`, and the row's doc comment is what an editor shows for that name. `--help` keeps the rows' order.
 */
import type { LogEvent } from '../../shared/env/log-event.js';
import { MAX_LIMIT_BYTES } from '../../shared/protocol/cluster.js';
import { MIN_WRITE_VERSION, NEWEST_VERSION } from '../../shared/protocol/data-versions.js';

/** In order of severity. */
export const logLevels = ['debug', 'info', 'warn', 'error'] as const;
export type LogLevel = (typeof logLevels)[number];

export const readModes = ['quorum', 'lease', 'stale'] as const;
export type ReadMode = (typeof readModes)[number];

/**
 * The TLS migration modes:
 * - `accept`: accepts connections with or without TLS, and dials peers without TLS.
 * - `dial`: like `accept`, but dials peers with TLS.
 * - `require`: refuses connections without TLS.
 */
export const tlsModes = ['accept', 'dial', 'require'] as const;
export type TlsMode = (typeof tlsModes)[number];

export interface PeerAddress {
  readonly id: number;
  /** host:port */
  readonly address: string;
}

/** TLS files and mode. The node reloads the files when they change. */
export interface EmbeddedTls {
  /** File with the node's certificate. */
  readonly cert: string;
  readonly key: string;
  /** File with the CAs that sign the certificates of nodes and clients. */
  readonly ca: string;
  /** File with the CAs of nodes, if those in `ca` sign for clients only. */
  readonly peerCa?: string;
  /** For migrating a running cluster to TLS; `require` by default. */
  readonly mode?: TlsMode;
}

/** The TypeScript type of each `type` of a row. Durations are in milliseconds, sizes in bytes. */
interface ValueTypes {
  integer: number;
  duration: number;
  size: number;
  range: readonly [number, number];
  switch: boolean;
  host: string;
  address: string;
  addresses: readonly string[];
  prefixes: readonly string[];
  peers: readonly PeerAddress[];
  directory: string;
  file: string;
  masterName: string;
  url: string;
  tls: EmbeddedTls;
  log: (level: LogLevel, text: string, event: LogEvent) => void;
}

type Bounds = readonly [min: number, max: number];
type Bounded = 'integer' | 'duration' | 'size' | 'range';

/** The headings under which `--help` lists a node's options, in its order. */
export const optionGroups = {
  basic: 'Node options:',
  cluster: 'Cluster membership options:',
  memory: 'Memory and disk options:',
  security: 'Security options:',
  monitoring: 'Monitoring and logging options:',
  timing: 'Consistency and timeout options:',
  other: 'Other options:',
} as const;

export type OptionRow = (
  | { readonly type: 'integer'; readonly bounds: Bounds; readonly remedy?: string }
  | { readonly type: Exclude<Bounded, 'integer'>; readonly bounds: Bounds }
  | { readonly type: 'choice'; readonly choices: readonly string[] }
  | { readonly type: Exclude<keyof ValueTypes, Bounded> }
) & {
  /** The flag, which also names the variable (DISTRIBUTED_DATA_DIR for `--data-dir`). Absent for API-only options. */
  readonly flag?: string;
  /** Default: `other`. */
  readonly group?: keyof typeof optionGroups;
  /** A row without this property is optional in `NodeOptions`, unless it is `required`. */
  readonly default?: unknown;
  /** Describes a default that the consumer computes. */
  readonly defaultText?: string;
  /** `startNode` has no default for the option. */
  readonly required?: true;
  readonly help: string;
  /** Replaces `help` in the docs; Markdown. */
  readonly docs?: string;
  /** `distributed up` also takes this flag, and passes it to its nodes. Environment variables are always inherited. */
  readonly up?: true;
  /** Leaves the flag out of `--help` and the docs. */
  readonly hidden?: true;
  readonly env?: false;
  /** Set if `startNode` lacks this option. A string names the equivalent `startNode` option. */
  readonly api?: false | string;
  /** The upper bound in `startNode`, if it is not that of the flag. */
  readonly apiMax?: number;
};

const KiB = 1024;
const MiB = 1024 ** 2;
const GiB = 1024 ** 3;

/** The options that the node itself reads. */
export const nodeOptionTable = {
  /** The number of the node in its cluster, 1 … 65,535. */
  id: {
    flag: '--id <n>',
    group: 'basic',
    type: 'integer',
    bounds: [1, 65_535],
    default: 1,
    help: 'number of this node in its cluster',
  },
  /** The address or name to listen on. */
  host: {
    flag: '--host <host>',
    group: 'basic',
    type: 'host',
    default: '127.0.0.1',
    help: 'address to listen on',
    docs: 'address or name to listen on; `localhost` means 127.0.0.1, and `::` every address, IPv4 and IPv6',
  },
  /** The host name that a single-node cluster announces if `host` is a wildcard address. */
  publicHost: {
    type: 'host',
    defaultText: "`host`; for a wildcard, the machine's name",
    help: 'host at which others reach a cluster of one',
  },
  /** The port for clients and peers. 0 chooses a free port, which only a cluster of one may do. */
  port: {
    flag: '--port <n>',
    group: 'basic',
    type: 'integer',
    bounds: [0, 65_535],
    default: 8080,
    help: 'port for clients and peers; 0 takes any free one',
  },
  /** Serves commands over HTTP on this port of `host`, in the form of Upstash's REST API. */
  restPort: {
    flag: '--rest-port <n>',
    group: 'basic',
    type: 'integer',
    bounds: [1, 65_535],
    help: "port for commands over HTTP, for curl and Upstash's clients; closed by default",
  },
  /** Serves etcd's v3 API on this port of `host`: gRPC and the JSON gateway. */
  etcdPort: {
    flag: '--etcd-port <n>',
    group: 'basic',
    type: 'integer',
    bounds: [1, 65_535],
    help: "port for etcd's clients; closed by default",
  },
  /** The URL of `etcdPort` that etcd's clients find in the list of members. */
  etcdUrl: {
    flag: '--etcd-url <url>',
    group: 'cluster',
    type: 'url',
    help: "URL that etcd's clients are told, if not this node's host and --etcd-port",
  },
  /** On etcd's port, a client certificate that `distributed cert` has not made names its user in its common name. */
  etcdCommonName: {
    flag: '--etcd-common-name',
    group: 'security',
    type: 'switch',
    help: "on etcd's port, take the common name of a client's certificate as its user",
  },
  /** Opens a plain HTTP listener with `/livez`, `/readyz`, `/leaderz` and `/metrics` on this port. */
  httpPort: {
    flag: '--http-port <n>',
    group: 'monitoring',
    type: 'integer',
    bounds: [1, 65_535],
    help: 'port for /livez, /readyz, /leaderz and /metrics, in plain HTTP; closed by default',
  },
  /** The address or name on which `httpPort` is open. */
  httpHost: {
    flag: '--http-host <host>',
    group: 'monitoring',
    type: 'host',
    help: 'address to listen on for HTTP; by default that of --host',
  },
  /**
   * The host:port announced to peers and Redis clients, if it differs from the listen address. If it is set, a new node
   * whose id is not in `peers` joins those peers.
   */
  advertise: {
    flag: '--advertise <address>',
    group: 'cluster',
    type: 'address',
    help: 'host:port that peers and Redis clients are told, if not --host and --port',
    docs: 'the `host:port` that [others dial](../operating/operating.md#addresses), if not `--host` and `--port`',
  },
  /** The directory for the node's data. */
  dataDir: {
    flag: '--data-dir <directory>',
    group: 'basic',
    type: 'directory',
    required: true,
    defaultText: 'data/node-<id>',
    help: 'where the state is kept',
  },
  /** All members, including this node; undefined for a cluster of one, or to use the members in the data directory. */
  peers: {
    flag: '--peers <list>',
    group: 'cluster',
    type: 'peers',
    default: undefined,
    help: 'all members, including this one: 1=host:port,2=host:port,…',
    docs: 'all members of a new cluster, including this one',
  },
  /** Addresses (host:port) of members of the cluster that a new node should join. */
  join: {
    flag: '--join <list>',
    group: 'cluster',
    type: 'addresses',
    default: undefined,
    help: 'members of a cluster to join, with an empty data directory: host:port,…',
    docs: 'members of a cluster that an empty node asks to join',
  },
  /** The member has a new address, and its old process is gone. `peers` or `join` say where other members are now. */
  moved: {
    flag: '--moved',
    group: 'cluster',
    type: 'switch',
    help: 'this member has a new address, and its old process is gone; --peers or --join say where others are',
    docs: '[a new address](../operating/operating.md#move-members-to-new-addresses); the old process is gone',
  },
  /**
   * The host:port through which a new node joins by default: if its id is not 1, it has neither `peers` nor `join`, and
   * it listens only on loopback.
   */
  firstNode: {
    flag: '--first-node <address>',
    type: 'address',
    default: '127.0.0.1:8080',
    help: 'node whose cluster an empty node joins if its id is not 1, and it has neither `peers` nor `join`',
    hidden: true,
  },
  /** Keeps the cluster from activating a higher data version, so that an upgrade can be rolled back. */
  maxDataVersion: {
    flag: '--max-data-version <n>',
    group: 'cluster',
    type: 'integer',
    bounds: [MIN_WRITE_VERSION, NEWEST_VERSION],
    remedy: `To keep the way back to the last release, hold version ${MIN_WRITE_VERSION}`,
    help: 'highest data version to activate, so that an upgrade can be rolled back',
    docs: 'highest data version to activate, so that an upgrade can be [rolled back](../operating/upgrading.md)',
    up: true,
  },
  /** The implementation of the store: the WebAssembly kernel, or its twin in plain TypeScript. */
  store: {
    flag: '--store <kind>',
    type: 'choice',
    choices: ['wasm', 'js'],
    default: 'wasm',
    help: 'implementation of the store: WebAssembly or JavaScript',
    up: true,
  },
  /** How long a command waits for a majority. */
  requestTimeoutMs: {
    flag: '--request-timeout <time>',
    group: 'timing',
    type: 'duration',
    bounds: [10, 3_600_000],
    default: 5_000,
    help: 'how long a command waits for a majority',
  },
  /** How long one run of a script, or of another long request, may take, ms. */
  scriptTimeoutMs: {
    flag: '--script-timeout <time>',
    group: 'timing',
    type: 'duration',
    bounds: [10, 3_600_000],
    default: 60_000,
    help: 'how long a script may run',
  },
  /**
   * How the node answers reads. `quorum`: the leader asks a majority whether it still leads (dissertation §6.4).
   * `lease`: the leader relies on the members' clocks instead (§6.4.1); all members must use the same mode. `stale`:
   * the node answers from what it has applied.
   */
  read: {
    flag: '--read <mode>',
    group: 'timing',
    type: 'choice',
    choices: readModes,
    default: 'quorum',
    help: 'how reads are answered: quorum, lease or stale',
    docs: 'how the node answers reads',
  },
  /** The idle time after which a transaction is rolled back. */
  transactionIdleMs: {
    flag: '--transaction-timeout <time>',
    group: 'timing',
    type: 'duration',
    bounds: [10, 86_400_000],
    default: 30_000,
    help: 'idle time after which a transaction is rolled back',
  },
  /** The interval between a leader's heartbeats. */
  heartbeatMs: {
    flag: '--heartbeat <time>',
    group: 'timing',
    type: 'duration',
    bounds: [5, 60_000],
    default: 100,
    help: "pause between a leader's heartbeats",
  },
  /** Election timeouts are drawn from this range, which begins at twice `heartbeatMs` or more. */
  electionMs: {
    flag: '--election <range>',
    group: 'timing',
    type: 'range',
    bounds: [10, 600_000],
    default: [400, 800],
    help: 'time without a leader after which a node starts an election: min-max, in ms',
  },
  /** The replicated memory limit, in logical bytes, of a new cluster. It starts lower if this node has less memory. */
  memoryLimitBytes: {
    flag: '--memory-limit <size>',
    group: 'memory',
    type: 'size',
    bounds: [MiB, MAX_LIMIT_BYTES],
    apiMax: Number.MAX_SAFE_INTEGER,
    default: 2 * GiB,
    help: 'memory limit for the data of a new cluster',
    docs: 'memory limit for the data of a new cluster; lower on a node with little memory',
  },
  /** The prefixes whose keys may be evicted, or `*` for all keys. Used only when the node bootstraps a cluster. */
  caches: {
    flag: '--cache <prefixes>',
    group: 'memory',
    type: 'prefixes',
    help: 'prefixes whose keys a new cluster may evict: pages/,api/; * for all keys',
    docs: 'the [caches](../operating/caches.md) of a new cluster',
    up: true,
  },
  /** Bytes of memory that the process may use; pass less than the machine has to leave some for your program. */
  memoryBytes: {
    type: 'size',
    bounds: [MiB, Number.MAX_SAFE_INTEGER],
    defaultText: 'that of the machine or container',
    help: '[memory](../reference/configuration.md#memory) for the node; pass less to leave some for your program',
  },
  /** The log may grow to this many bytes before the node takes a snapshot and shortens it. */
  snapshotLogBytes: {
    flag: '--snapshot-log-bytes <size>',
    group: 'memory',
    type: 'size',
    bounds: [4 * KiB, 1024 * GiB],
    default: 64 * MiB,
    help: 'size of the log at which a node takes a snapshot and shortens it',
  },
  /** Bytes of memory for the latest changes, from which `CHANGES` and watches resume. */
  changeRingBytes: {
    flag: '--change-ring <size>',
    group: 'memory',
    type: 'size',
    bounds: [256, 256 * MiB],
    defaultText: 'memory / 128, 2MiB to 32MiB',
    help: 'memory for the latest changes, from which watches resume',
    docs: 'memory for the [latest changes](changes.md#the-ring), from which watches resume',
    up: true,
  },
  /** The maximum number of connected clients; others get `ERR busy`. Each connection takes a file descriptor. */
  maxConnections: {
    type: 'integer',
    bounds: [1, 65_000],
    default: 10_000,
    help: 'maximum number of connected clients',
  },
  /** The name under which clients for Redis Sentinel know the leader. */
  masterName: {
    flag: '--master-name <name>',
    type: 'masterName',
    default: 'mymaster',
    help: 'name of the master for Redis Sentinel clients',
    docs: 'name of the master for [Redis Sentinel clients](redis.md#sentinel), the same on all nodes',
  },
  /** Keeps Redis clients connected while the node has no leader, for clients that never reconnect. */
  keepConnections: {
    flag: '--keep-connections',
    group: 'timing',
    type: 'switch',
    help: 'do not disconnect Redis clients after 5 s without a leader',
    docs: 'do not disconnect Redis clients after 5 s [without a leader](redis.md#a-node-without-a-leader)',
  },
  /** Keeps this node from handing over the leadership when it is slower than the other members. */
  keepLeader: {
    flag: '--keep-leader',
    group: 'timing',
    type: 'switch',
    help: 'do not hand over the leadership when this node is slow',
    docs: 'do not hand over the leadership when this node is [slow](../operating/runbooks.md#a-member-is-slow)',
  },
} as const satisfies Record<string, OptionRow>;

/** The options that the command line or `startNode` reads before it starts the node. */
export const launchOptionTable = {
  memoryShares: {
    flag: '--memory-shares <n>',
    type: 'integer',
    bounds: [1, 1_000],
    default: 1,
    help: 'nodes that share the memory of this machine',
    hidden: true,
    env: false,
    api: false,
  },
  /**
   * Runs a single in-memory node. It has no environment variable, so an inherited environment cannot cause data loss.
   */
  ephemeral: {
    flag: '--ephemeral',
    group: 'basic',
    type: 'switch',
    help: 'run a server for tests: alone, in memory, and nothing is kept',
    docs: 'run [a server for tests](../guides/test-server.md#in-a-shell-or-a-ci-job): alone, and only in memory',
    env: false,
    api: false,
  },
  noWarmUp: {
    flag: '--no-warm-up',
    type: 'switch',
    help: 'skip the warm-up, which takes a few seconds of CPU time after the start',
    docs: 'skip the [warm-up](../operating/operating.md#warm-up)',
    api: false,
    up: true,
  },
  logLevel: {
    flag: '--log-level <level>',
    group: 'monitoring',
    type: 'choice',
    choices: logLevels,
    default: 'info',
    help: 'least severe level to log',
    api: false,
  },
  stayRemoved: {
    flag: '--stay-removed',
    group: 'cluster',
    type: 'switch',
    help: 'after removal from the cluster, keep running without serving instead of exiting',
    docs: 'after removal from the cluster, keep running and unready instead of exiting with 0',
    api: false,
  },
  logFormat: {
    flag: '--log-format <format>',
    group: 'monitoring',
    type: 'choice',
    choices: ['text', 'json'],
    default: 'text',
    help: 'format of the log: text, or one JSON object a line',
    docs: 'format of the [log](../operating/monitoring.md#logs)',
    api: false,
  },
  /** Allows a host that other machines can reach. The node then serves every client that reaches its port. */
  insecure: {
    flag: '--insecure',
    group: 'security',
    type: 'switch',
    help: 'allow an address that other machines can reach, without authentication',
    docs: 'serve other machines without a certificate or [user](../operating/security.md#users)',
  },
  /** Makes the node speak TLS. */
  tls: { type: 'tls', help: 'the files for [TLS](../operating/security.md)' },
  tlsCert: {
    flag: '--tls-cert <file>',
    group: 'security',
    type: 'file',
    help: "the node's certificate; with it, the node speaks TLS",
    docs: "the node's certificate; with it, the node speaks [TLS](../operating/security.md)",
    api: 'tls.cert',
  },
  tlsKey: {
    flag: '--tls-key <file>',
    group: 'security',
    type: 'file',
    help: 'the key of that certificate',
    api: 'tls.key',
  },
  tlsCa: {
    flag: '--tls-ca <file>',
    group: 'security',
    type: 'file',
    help: 'the CAs that sign the certificates of nodes and clients',
    api: 'tls.ca',
  },
  tlsPeerCa: {
    flag: '--tls-peer-ca <file>',
    group: 'security',
    type: 'file',
    help: 'the CAs of nodes, if those in --tls-ca sign for clients only',
    api: 'tls.peerCa',
  },
  tlsMode: {
    flag: '--tls <mode>',
    group: 'security',
    type: 'choice',
    choices: tlsModes,
    defaultText: 'require',
    help: 'for migrating a running cluster to TLS',
    docs: 'for [migrating a running cluster](../operating/security.md#bring-tls-to-a-running-cluster) to TLS',
    api: 'tls.mode',
  },
  /**
   * Receives the node's log; a function that declares a third parameter also gets the event. Without it, warnings and
   * errors go to standard error.
   */
  log: { type: 'log', defaultText: 'warnings and errors go to standard error', help: "receives the node's log" },
} as const satisfies Record<string, OptionRow>;

export type OptionTable = Readonly<Record<string, OptionRow>>;

/** All rows, by key. */
export const optionTable: OptionTable = { ...nodeOptionTable, ...launchOptionTable };

type ValueOf<Row> = Row extends { choices: readonly (infer Choice)[] }
  ? Choice
  : Row extends { type: infer Type extends keyof ValueTypes }
    ? ValueTypes[Type] | (Row extends { default: undefined } ? undefined : never)
    : never;

type AlwaysSet = { default: unknown } | { required: true };

/** The values of a table's options, less the rows that match `Without`. The properties keep the rows' doc comments. */
export type OptionValues<T, Without = never> = {
  readonly [K in keyof T as T[K] extends Without ? never : T[K] extends AlwaysSet ? K : never]: ValueOf<T[K]>;
} & { readonly [K in keyof T as T[K] extends Without | AlwaysSet ? never : K]?: ValueOf<T[K]> };

/** The default options. With `dataDir` and `log` they are enough to start a node. */
export const defaultNodeOptions = Object.fromEntries<unknown>(
  Object.entries(nodeOptionTable).flatMap(([key, row]) => ('default' in row ? [[key, row.default]] : [])),
) as Omit<OptionValues<typeof nodeOptionTable>, 'dataDir'>;
