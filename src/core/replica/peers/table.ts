/**
 * The table of peer requests: the arguments and the answer of each. Senders and handlers take their types from it.
 *
 * On the wire, a request is a RESP array of its name and its arguments. Strings are bytes as Latin-1 text. Members of
 * different releases exchange these requests, so a released row must not change (test/core/replica/peer-table.test.ts).
 */

type Decimal = `${number}`;
type MessageKind = 'channel' | 'shard';
type SubscriptionKind = MessageKind | 'pattern';

/** The verbs of `reserve`, and the arguments that follow the reservation's id and term. */
export interface ReserveVerbs {
  take: [];
  keep: [];
  keys: [seed: Decimal, count: Decimal, first: Decimal, hashes: string, ...bounds: string[]];
  time: [leadMs: Decimal];
  piece: [number: Decimal, runTime: Decimal, ttlFlags: string, record: string];
  end: [];
}
type ReserveArgs = {
  [Verb in keyof ReserveVerbs]: [verb: Verb, id: Decimal, term: Decimal, ...ReserveVerbs[Verb]];
}[keyof ReserveVerbs];

interface PeerRequests {
  /** Returns the member's reply to `STATUS`. */
  report(): string;
  /** Relays an administrative request to the leader. The request and the answer are JSON. */
  cluster(request: string): string;
  /** Answers once the user changes up to this log index are in force. */
  users(index: Decimal): number;
  /** Confirms that databases may be enabled. Returns the applied index and the refused clients, or an empty list. */
  databases(index: Decimal): readonly string[];
  /** Returns the member's lines of `CLIENT LIST`. An empty type selects all types. */
  clients(type: string): string;
  /** Returns the URL of the member's etcd port. A member without one has no handler. */
  etcd(what: 'url'): string;
  /** Tells a member with an etcd port that a request of that API was refused for memory. */
  'etcd-refused'(): null;
  /** Returns the member's running long requests, as JSON. */
  running(what: 'requests'): string;
  /** Exchanges what two members have measured, as JSON (src/core/replica/health/comparison.ts). */
  vitals(json: string): string;

  /** Delivers a batch with the kind, channel, text and age of each message. Returns their subscriber counts. */
  messages(stream: string, first: Decimal, droppedAgeMs: Decimal, ...messages: string[]): readonly number[];
  /** Returns the number of clients that would receive a message. */
  audience(kind: MessageKind, channel: string): number;
  /** Returns the channels or patterns that have subscribers. */
  names(kind: SubscriptionKind): readonly string[];
  /** Returns the subscriber count of each name. */
  counts(kind: SubscriptionKind, ...names: string[]): readonly number[];

  /** Returns the key of a `SCAN` cursor, or 0. With `relay`, the leader also asks the other members. */
  cursor(reach: 'own' | 'relay', scope: string, cursor: string): string | 0;
  /** Performs one step of a long request's reservation (src/execution/executor/long/reservations.ts). */
  reserve(...args: ReserveArgs): number;
  /** Ends long scripts, and returns their number. */
  kill(kind: 'scripts' | 'functions'): number;
  /** Asks the leader to replace the function libraries of this generation. */
  functions(generation: Decimal, json: string): 0;
  /** Reports the hashes of recently read cache keys, and the prefix, hits and misses of each cache. */
  hits(hashes: string, ...lookups: string[]): 0;
}

export type RequestName = keyof PeerRequests;
export type ArgsOf<Name extends RequestName> = Parameters<PeerRequests[Name]>;
export type AnswerOf<Name extends RequestName> = ReturnType<PeerRequests[Name]>;
export type RequestOf<Name extends RequestName> = readonly [name: Name, ...args: ArgsOf<Name>];
/** What the sender receives: a member answers a request that it does not know with an empty list. */
export type Received<Name extends RequestName> = AnswerOf<Name> | readonly never[];
