/**
 * The API between the web page and its server. Types only, so both sides can import this file.
 *
 * The page's address is `http://127.0.0.1:PORT/TOKEN/`, so every relative URL carries the token.
 *
 * - `POST api/NAME` takes `Requests[NAME]['request']` as JSON. Status 200 has the `reply`, any other a `Problem`.
 * - `api/events` is a WebSocket. The server sends `ServerEvent`s as JSON, and the page `ConsoleInput`s.
 */
import type { Usage } from '../../client/usage.js';
import type { Consent, RevertAction, RevertReason, Terms } from '../../shared/protocol/revert.js';
import type { Shortage } from '../../shared/protocol/shortage.js';

/**
 * A key or value. As in the line protocol, a byte that is not part of valid UTF-8 is a lone surrogate, from U+DC80 for
 * the byte 0x80 to U+DCFF. Control characters stand for themselves.
 */
export type Bytes = string;

export interface Problem {
  /** A sentence for the user. */
  readonly error: string;
  /** `conflict`: the key has changed. `unknown`: a write may have taken effect. `invalid`: a malformed request. */
  readonly code: 'conflict' | 'denied' | 'refused' | 'unreachable' | 'unknown' | 'invalid';
}

// ── The cluster ──────────────────────────────────────────────────────────────────────────────────────────────────────

export interface MemberStatus {
  /** `leader`, `follower`, `candidate`, `learner` and so on, as in STATUS. */
  readonly role: string;
  readonly term: number;
  readonly leader: number | null;
  readonly applied: number;
  /** How many applied entries this member is behind the most advanced one. */
  readonly lag: number;
  readonly keys: number;
  /** A hash of the member's state. It is equal on members with equal `applied`. */
  readonly stateHash: string;
  /** The software version that the member runs. */
  readonly release: string;
}

export type ProcessState = 'running' | 'frozen' | 'killed';

export interface Member {
  readonly id: number;
  readonly address: string;
  readonly voter: boolean;
  /** Absent if the member does not answer. `problem` then has the reason. */
  readonly status?: MemberStatus;
  readonly problem?: string;
  /** The process state. Set only for nodes started by `up --ui`, which the `node` request controls. */
  readonly process?: ProcessState;
}

export interface Cluster {
  /** The last known members, also while none answers. */
  readonly members: readonly Member[];
  /** The member that leads in the highest term. */
  readonly leader: number | null;
  /** The memory limit for data, in bytes; absent while no member answers. */
  readonly memoryLimit?: number;
  /** Keys evicted from caches, if any. */
  readonly evictions?: number | undefined;
  readonly shortages?: readonly Shortage[];
  /** A text for each member that is slow or cut off. */
  readonly memberWarnings?: readonly string[];
  /** The age of the latest restore point of `backup follow`, rounded to seconds; absent if no member knows one. */
  readonly archiveAgeMs?: number | undefined;
  /** Why the cluster cannot be shown, or does not serve. */
  readonly problem?: string;
}

export interface CacheSample {
  /** `DATABASE:PREFIX`, or `*` for all keys. */
  readonly label: string;
  readonly keys: number;
  readonly bytes: number;
  /** Hits, misses and evictions are counted since the node started. */
  readonly hits: number;
  readonly misses: number;
  readonly evictions: number;
}

export interface NodeSample {
  readonly caches?: readonly CacheSample[];
  readonly commandsPerSecond: number;
  /** Mean write and read latency since the last sample; null if there was no such request. */
  readonly commitMs: number | null;
  readonly readMs: number | null;
  /** The size of the data, as counted against the memory limit. */
  readonly memoryBytes: number;
  /** The size of the log plus the newest snapshot. */
  readonly diskBytes: number;
  /** The age of the cluster's current key reservation, or 0 if there is none. */
  readonly reservationMs: number;
}

/** The metrics of all nodes, sampled once a second. All `time` fields are Unix times in milliseconds. */
export interface Sample {
  readonly time: number;
  /** Samples by node id. A member that has not answered is absent. */
  readonly nodes: Readonly<Record<number, NodeSample>>;
}

export interface Election {
  /** When the web UI's server first saw this term, which may have begun much earlier. */
  readonly time: number;
  readonly term: number;
  readonly leader: number;
  /** The previous leader; null for the leader that the server found at startup. */
  readonly previous: number | null;
}

export interface Demo {
  readonly isRunning: boolean;
  readonly acknowledged: number;
  /** Acknowledged writes that were read back, and those that were missing then. */
  readonly verified: number;
  readonly lost: number;
  /** Writes that were refused, or whose outcome is unknown. */
  readonly failed: number;
  /** The longest time between two acknowledgements. */
  readonly longestPauseMs: number;
  readonly problem?: string;
}

// ── Keys ─────────────────────────────────────────────────────────────────────────────────────────────────────────────

export type KeyType = 'string' | 'hash' | 'list' | 'set' | 'zset' | 'stream';

export interface Search {
  /** A glob for the part of a key after the prefix. */
  readonly pattern?: Bytes;
  readonly type?: KeyType;
}

export interface KeyRow {
  readonly key: Bytes;
  readonly type: KeyType;
  /** A string's length in bytes, or a collection's number of elements. */
  readonly size: number;
  /** The remaining TTL, or null if the key does not expire. */
  readonly ttlMs: number | null;
  /** The key has no TTL, but ends with a lease of etcd's API. */
  readonly isLeased?: true;
  /** The first 100 bytes of a string; empty for a collection. */
  readonly preview: Bytes;
}

export interface ListedKey extends KeyRow {
  /** The key's size, as counted against the memory limit. */
  readonly bytes: number;
}

/**
 * One element of a collection. `name` and `value` hold a hash's field and value, a list's index and element, a set's
 * member and nothing, a sorted set's member and score, or a stream entry's id and its fields as a JSON list.
 */
export interface Element {
  readonly name: Bytes;
  readonly value: Bytes;
  /** The remaining TTL of a hash field, if it has one. */
  readonly ttlMs?: number;
  /** Name or value has been cut to 4,096 characters, so the element cannot be edited. */
  readonly isCut?: true;
}

export interface Value extends Omit<KeyRow, 'preview'> {
  /** The revision to pass to `write`: a string's own, or the store's when a collection was read. */
  readonly revision: number;
  /** The string value. Above 1 MiB this is only the beginning, and cannot be edited. */
  readonly text?: Bytes;
  readonly isCut?: true;
  /** A page of a collection, and the `cursor` of the next page. A stream begins with its newest entry. */
  readonly elements?: readonly Element[];
  readonly next?: string;
}

export type Edit =
  /** Writes a string. Omitting `ttlMs` keeps the TTL, and null removes it. */
  | { readonly action: 'set'; readonly text: Bytes; readonly ttlMs?: number | null }
  | { readonly action: 'expire'; readonly ttlMs: number | null }
  | { readonly action: 'delete' }
  /** Adds an element to a hash, set or sorted set, unless it exists. */
  | { readonly action: 'add'; readonly name: Bytes; readonly value: Bytes }
  /** Changes an element that exists. */
  | { readonly action: 'put'; readonly name: Bytes; readonly value: Bytes }
  | { readonly action: 'remove'; readonly name: Bytes };

/** What an edit requires: an unchanged key (revision 0 is an absent one), or only that it exists with this type. */
export type Expectation = { readonly revision: number } | { readonly type: KeyType };

export interface Change {
  readonly type: 'set' | 'modify' | 'delete' | 'expire' | 'touch' | 'flush';
  readonly key: Bytes;
  readonly revision: number;
}

// ── Tables ───────────────────────────────────────────────────────────────────────────────────────────────────────────

/** The table that a key belongs to. It is not certain that the table exists if the user may not read its catalog. */
export interface Owner {
  readonly table: string;
  /** Set if the key is that of a record. */
  readonly id?: string;
  readonly isCertain: boolean;
}

export type Scalar = string | number | boolean | null;

/** The arguments of a table's `page`. */
export interface RecordQuery {
  readonly index: string;
  readonly where: Readonly<Record<string, Scalar>>;
  readonly range: Readonly<Record<string, object>>;
  readonly reverse: boolean;
  readonly after?: string;
}

/** The first 200 characters of a field: a string as it is, and any other value as JSON. */
export interface Cell {
  readonly text: string;
  readonly isJson: boolean;
}

/** Without `id` it adds a record, and without `text` it deletes one. */
export interface RecordEdit {
  readonly id?: string;
  readonly text?: string;
  /** Null accepts any revision of a record that exists. */
  readonly revision: number | null;
}

/** The result of a table's `verify`. */
export interface TableCheck {
  readonly records: number;
  readonly missing: number;
  readonly extra: number;
  readonly invalid: readonly string[];
}

// ── History ──────────────────────────────────────────────────────────────────────────────────────────────────────────

/** An item of HISTORY LIST. */
export interface DeclaredHistory {
  readonly database: number;
  readonly prefix: Bytes;
  /** `kept` or `window`. */
  readonly kind: string;
  readonly except: readonly Bytes[];
  /** 0 if there is no age limit. */
  readonly keepMs: number;
  readonly maxBytes: number;
  readonly bytes: number;
  readonly oldestDate: number | null;
}

/**
 * Up to 4,096 characters of a string from `offset` on, the type of contents that are not kept, or null for an absent
 * key.
 */
export type KeptValue =
  | { readonly text: Bytes; readonly offset: number; readonly isCut: boolean }
  | { readonly type: string }
  | null;

/** When a key changed, and by whom. An expiry has no author. */
export interface Stamp {
  readonly revision: number;
  readonly date: number;
  readonly author: Bytes | null;
}

export interface Transition extends Stamp {
  readonly key: Bytes;
  readonly previous: KeptValue;
  readonly value: KeptValue;
}

export type Version = Transition & { readonly type: string };

export interface VersionPage {
  /** Every change after this revision is kept. */
  readonly floor: number;
  readonly versions: readonly Version[];
  readonly next: number | null;
}

/** The keys with a prefix, or one key, since a revision, a date or a period as the user has typed it. */
export interface HistoryQuery {
  readonly prefix: Bytes;
  readonly isOneKey?: boolean;
  readonly since: string;
}

export interface LogPage {
  readonly changes: readonly Version[];
  /** The histories that begin after the moment, and those that the user may not read as a whole. */
  readonly late: readonly { readonly prefix: Bytes; readonly floor: number }[];
  readonly denied: readonly Bytes[];
  readonly next: string | null;
}

export interface PlanEntry extends Transition {
  readonly revert: RevertAction;
  readonly reason: RevertReason | null;
  readonly previousTtlMs: number | null;
  readonly ttlMs: number | null;
}

/** What takes the keys from the revision `terms.until` back to `since`, whose date is `date`. */
export interface Diff {
  readonly since: number;
  readonly date: number | null;
  readonly terms: Terms;
  /** The first 200 of `total`. Index entries of tables come last. */
  readonly entries: readonly PlanEntry[];
  readonly total: number;
  /** How many of all these keys a revert would treat in each way. */
  readonly plan: Readonly<Record<RevertAction, number>>;
  readonly blocker: PlanEntry | undefined;
  readonly drops: readonly string[];
  readonly isTooLarge: boolean;
  /** What the undo needs. Null if it would not fit into the history. */
  readonly undo: Consent | null;
}

// ── Locks ────────────────────────────────────────────────────────────────────────────────────────────────────────────

export interface LockAttempt {
  readonly token: number;
  readonly ttlMs: number | null;
  /** The value of a candidate in an election; otherwise empty. */
  readonly value: Bytes;
  /** Holder details, as reported by the client of a lock or semaphore. */
  readonly host?: string;
  readonly pid?: number;
  readonly label?: string;
  readonly permits?: number;
}

export interface Lock {
  readonly name: Bytes;
  /** `holders` and `waiters` list the first 50 in token order; `holding` and `waiting` are the totals. */
  readonly holders: readonly LockAttempt[];
  readonly holding: number;
  readonly waiters: readonly LockAttempt[];
  readonly waiting: number;
  /** How many may hold it now. Undefined unless it is a semaphore. */
  readonly permits?: number | undefined;
}

// ── Queues ───────────────────────────────────────────────────────────────────────────────────────────────────────────

/** The keys in which BullMQ keeps its jobs' ids. Before version 6, a paused queue has `paused` instead of `wait`. */
export type JobState =
  | 'wait'
  | 'paused'
  | 'prioritized'
  | 'active'
  | 'delayed'
  | 'waiting-children'
  | 'completed'
  | 'failed';

export interface Queue {
  /** The prefix of all the queue's keys: `PREFIX:NAME:`. */
  readonly base: Bytes;
  readonly isPaused: boolean;
  readonly jobs: Readonly<Record<JobState, number>>;
  /** The age of the oldest job that waits for a worker, if any. */
  readonly oldestMs: number | null;
}

/** A consumer group, or a stream without any. An age is null if there is no such entry, or its id is no date. */
export interface StreamGroup {
  readonly key: Bytes;
  readonly name: Bytes | null;
  /** The entries that were never delivered. */
  readonly waiting: number;
  /** The entries that were delivered, but not acknowledged, except for `retries`. */
  readonly pending: number;
  /** The entries that wait for another delivery, and that no worker holds. */
  readonly retries: number;
  readonly oldestWaitingMs: number | null;
  readonly oldestPendingMs: number | null;
}

/** A stream whose newest entry is a dead letter of `work` or `consume`. */
export interface DeadLetters {
  readonly key: Bytes;
  readonly count: number;
  readonly newestMs: number | null;
  /** Where the newest letter comes from. Those of `consume` do not tell. */
  readonly source: { readonly key: Bytes; readonly group: Bytes } | null;
  /** The error of the newest letter, if its worker has kept it. */
  readonly error: Bytes | null;
}

/** The jobs that `schedule` has planned for the stream `key`, which need not exist. */
export interface Schedule {
  readonly key: Bytes;
  readonly count: number;
  readonly nextTime: number | null;
  /** Set if only one of the two keys exists, so that the jobs cannot run. */
  readonly missingKey: Bytes | null;
}

/** Its texts are truncated to 500 characters. */
export interface ScheduledJob {
  readonly name: Bytes;
  /** Null if the due time is missing, or is no date. */
  readonly time: number | null;
  /** Empty if they are missing, damaged or too large. */
  readonly fields: readonly (readonly [field: Bytes, value: Bytes])[];
  readonly bytes: number;
  /** Whether fields were left out because of their number or size. */
  readonly isCut: boolean;
}

export interface FailedJob {
  readonly id: Bytes;
  readonly name: Bytes;
  /** The failure reason, truncated to 500 characters. */
  readonly reason: Bytes;
  readonly time: number;
}

// ── Activity ─────────────────────────────────────────────────────────────────────────────────────────────────────────

/** What the slow log groups by. `excerpt`: a script of which only the start is known. */
export interface Subject {
  readonly kind: 'command' | 'script' | 'excerpt' | 'function';
  /** The command or function name, or the digest of a script or excerpt. */
  readonly name: Bytes;
  readonly title?: Bytes;
  /** The script's source, if the slow log entry contains it. */
  readonly source?: Bytes;
}

export interface SlowRequest {
  readonly subject: Subject;
  readonly node: number;
  readonly id: number;
  readonly time: number;
  readonly ms: number;
  readonly args: readonly Bytes[];
  /** The address and the name of the client. */
  readonly client: Bytes;
}

/** One entry of the reply to SLOWLOG RUNNING. */
export interface LongRequest {
  readonly node: number;
  readonly user: Bytes;
  readonly addr: string;
  readonly command: string;
  readonly digest: string;
  readonly keys: number;
  readonly 'running-ms': number;
  readonly 'waiting-ms': number;
  readonly 'reserved-ms': number;
  readonly 'holds-reservation': number;
}

export interface Activity {
  /** Command rates summed over all nodes, highest first. Null until there are two readings. */
  readonly rates: readonly (readonly [command: string, perSecond: number])[] | null;
  /** The latest 100 slow log entries, newest first. */
  readonly slow: readonly SlowRequest[];
  /** Ids of the members that did not answer, so their data is missing from `rates` and `slow`. */
  readonly missing: readonly number[];
}

// ── Clients ──────────────────────────────────────────────────────────────────────────────────────────────────────────

export interface ClientRow {
  readonly node: number;
  readonly user: Bytes;
  readonly name: Bytes;
  readonly address: string;
  readonly command: Bytes;
  readonly ageMs: number;
  readonly idleMs: number;
}

/** An entry of ACL LOG. `object` is the command, key or channel that was denied. */
export interface Denial extends Pick<ClientRow, 'node' | 'user' | 'address' | 'command'> {
  readonly reason: 'command' | 'key' | 'channel' | 'auth';
  readonly object: Bytes;
  readonly count: number;
  readonly time: number;
}

export interface Clients {
  /** The first 200 of `total`, sorted by user. */
  readonly clients: readonly ClientRow[];
  readonly total: number;
  /** The latest 50 denials, newest first. */
  readonly denials: readonly Denial[];
  /** The members that have not answered, and those that have refused ACL LOG. */
  readonly missing: readonly number[];
  readonly missingDenials: readonly number[];
}

// ── The console ──────────────────────────────────────────────────────────────────────────────────────────────────────

/** What the user has entered at once. Only a socket's first input starts a console with the other fields. */
/** What a new console takes over from that of the tab's last socket. */
export interface ConsoleStart {
  readonly database: number;
  /** Whether the console of the last socket may have had a transaction, whose remaining commands must not run. */
  readonly mayHaveTransaction?: boolean;
  readonly hadLogin?: boolean;
}

export type ConsoleInput = ConsoleStart & { readonly text: string };

/** A command and its outcome. Events with the same id add fields. */
export interface ConsoleEntry {
  readonly id: number;
  readonly line?: string;
  /** Whether `line` hides a password. */
  readonly isSecret?: boolean;
  /** The node's line, or the shell's own. */
  readonly reply?: string;
  readonly isError?: boolean;
  readonly inTransaction?: boolean;
  readonly tables?: readonly ReplyTable[] | undefined;
  readonly advice?: string;
}

export interface ConsoleState {
  readonly transaction: 'none' | 'open' | 'failed';
  readonly database: number;
  /** Whether the next input answers the question to bypass a table. */
  readonly isAsking: boolean;
  /** Whether the user has left the page's own user with AUTH. */
  readonly hasLogin?: boolean;
  /** Set once a failover has changed the user. */
  readonly userNote?: string | undefined;
  /** The number of inputs that have arrived, and whether a command of theirs has no reply yet. */
  readonly inputs: number;
  readonly isBusy: boolean;
}

export interface ConsoleEvent {
  readonly type: 'console';
  readonly state: ConsoleState;
  readonly entry?: ConsoleEntry;
}

/** A reply formatted as a table by the CLI. Invisible characters in its texts are escaped. */
export interface ReplyTable {
  readonly caption?: string;
  readonly headings: readonly string[];
  readonly rows: readonly (readonly {
    readonly text: string;
    readonly style?: string;
    readonly isNumber?: boolean;
  }[])[];
  readonly footer?: string;
  readonly source?: readonly string[];
}

// ── Requests and events ──────────────────────────────────────────────────────────────────────────────────────────────

export type NodeAction = 'kill' | 'freeze' | 'continue' | 'restart';
type Done = Record<string, never>;

/** The API's requests and replies. Any request may set `database` (default 0). */
export interface Requests {
  /** A page of up to 50 keys. `from` is the `next` of the page before. A search may return an empty page. */
  keys: {
    request: { prefix: Bytes; from?: Bytes } & Search;
    reply: { rows: readonly ListedKey[]; next: Bytes | null };
  };
  /** The key segments that follow the prefix, up to a slash or colon. `isCut` means that there may be more. */
  folders: { request: { prefix: Bytes }; reply: { folders: readonly Bytes[]; isCut: boolean } };
  /** Memory usage under a prefix. Each poll scans more keys. A new `scan` id starts counting afresh. */
  usage: { request: { prefix: Bytes; scan: string }; reply: Usage & { isComplete: boolean } };
  /** Deletes one batch of keys, except those of locks, etcd's leases and tables. `from` is the last `next`. */
  deletePrefix: {
    request: { prefix: Bytes; from?: Bytes };
    reply: { deleted: number; leased: number; next: Bytes | null; owners: readonly Owner[] };
  };
  /** The page polls both requests, which need `@admin`. `running` lists the reservation's holder first. */
  activity: { request: Done; reply: Activity };
  running: { request: Done; reply: { requests: readonly LongRequest[] } };
  /** Lists clients; needs `@admin`. `filter` is a substring of a client's user, name or address. */
  clients: { request: { filter: Bytes }; reply: Clients };
  /** The user as which the page's server has logged in. */
  user: { request: Done; reply: { user: Bytes } };
  /** A queue's 10 most recently failed jobs. */
  failedJobs: { request: { base: Bytes }; reply: { jobs: readonly FailedJob[] } };
  /** A stream's next 10 scheduled jobs. */
  scheduledJobs: { request: { key: Bytes }; reply: { jobs: readonly ScheduledJob[] } };
  /** The source of a script or of a function's library; null if the cluster does not have it. */
  source: { request: Pick<Subject, 'kind' | 'name'>; reply: { source: Bytes | null } };
  /** Reads one key. `value` is null if the key does not exist. */
  value: { request: { key: Bytes; cursor?: string }; reply: { value: Value | null; owner?: Owner } };
  /** Fails with `conflict` if the key has changed since `revision`. */
  write: { request: { key: Bytes; edit: Edit } & Expectation; reply: Done };
  /** Searches for tables, for as long as the page polls with the same random `job`. */
  tables: {
    request: { prefix: string; job: string };
    reply: { names: readonly string[]; isComplete: boolean; isCut: boolean };
  };
  table: {
    request: { table: string };
    reply: {
      count: number;
      indexes: readonly { name: string; fields: readonly string[]; unique: boolean }[];
      unbuilt: readonly string[];
    };
  };
  /** Up to 50 records. A missing field is null. `isCut` means that there are more fields than columns. */
  records: {
    request: { table: string } & RecordQuery;
    reply: {
      columns: readonly string[];
      rows: readonly { id: string; isDamaged: boolean; cells: readonly (Cell | null)[] }[];
      next?: string;
      isCut: boolean;
    };
  };
  /** Keeps the TTL, and checks the revision like `write`. If the reply names a `duplicate`, nothing was written. */
  writeRecord: {
    request: { table: string } & RecordEdit;
    reply: { id: string; duplicate?: { id: string; fields: readonly string[] } };
  };
  /** Polled like `tables`. */
  verifyTable: {
    request: { table: string; repair: boolean; job: string };
    reply: TableCheck & { isComplete: boolean };
  };
  /** The declared prefixes of all databases. */
  histories: { request: Done; reply: { histories: readonly DeclaredHistory[] } };
  /** Up to 20 versions, newest first. `before` is the `next` of the page before. Null if the key has no history. */
  versions: { request: { key: Bytes; before?: number }; reply: { page: VersionPage | null } };
  /** About 50 changes, oldest first. `after` is the `next` of the page before. An empty `since` means all. */
  log: { request: HistoryQuery & { author?: Bytes; after?: string }; reply: LogPage };
  diff: { request: HistoryQuery & Consent; reply: Diff };
  /** Takes `since` and the terms of a diff. Fails with `conflict` if it would not do what that diff shows. */
  revert: { request: Omit<HistoryQuery, 'since'> & Terms & { since: number }; reply: { changed: number } };
  /** Selects the prefix for a tab's `changes` events, or none if null. Must be repeated after each `hello`. */
  watch: { request: { tab: string; prefix: Bytes | null }; reply: Done };
  /**
   * Lists locks. Each poll scans more keys, and `isComplete` is set after one full pass. `searched` counts the keys
   * scanned in this pass, or is null if one call scanned them all. `isCut` means that there may be more locks.
   */
  locks: {
    request: { prefix: Bytes };
    reply: { locks: readonly Lock[]; isComplete: boolean; searched: number | null; isCut: boolean };
  };
  /** Lists consumer groups, scheduled jobs and dead letters. Each poll searches more keys, as for `locks`. */
  streams: {
    request: { prefix: Bytes };
    reply: {
      groups: readonly StreamGroup[];
      deadLetters: readonly DeadLetters[];
      schedules: readonly Schedule[];
      isComplete: boolean;
      isCut: boolean;
    };
  };
  /** Lists BullMQ queues. Each poll searches more keys, as for `locks`. */
  queues: { request: { prefix: Bytes }; reply: { queues: readonly Queue[]; isComplete: boolean; isCut: boolean } };
  /** Controls a node; available only with `up --ui`. A killed node stays down until `restart`. */
  node: { request: { id: number; action: NodeAction }; reply: Done };
  demo: { request: { run: boolean }; reply: Done };
}

export type ServerEvent =
  /** The first event of each stream, with recent samples and elections. `demo` is null without `up --ui`. */
  | {
      readonly type: 'hello';
      readonly tab: string;
      readonly cluster: Cluster;
      readonly samples: readonly Sample[];
      readonly elections: readonly Election[];
      readonly demo: Demo | null;
    }
  | ConsoleEvent
  | { readonly type: 'cluster'; readonly cluster: Cluster }
  /** A new metrics sample. `problem` says why it is empty, if it is. */
  | { readonly type: 'sample'; readonly sample: Sample; readonly problem?: string }
  | { readonly type: 'election'; readonly election: Election }
  | { readonly type: 'demo'; readonly demo: Demo }
  /**
   * Key changes: at most four events a second, each with up to 100 changes. `hasGap` means that some were omitted, such
   * as those of locks, so the page must reload the keys.
   */
  | {
      readonly type: 'changes';
      readonly prefix: Bytes;
      readonly changes: readonly Change[];
      readonly hasGap: boolean;
      readonly problem?: string;
    };
