/**
 * Interfaces to the outside world: clock, timers, randomness, network, disk and threads.
 *
 * Raft, log, store, protocol, transport and node reach the outside only through an `Env`. So the same code runs on real
 * sockets and files (`src/shared/env/real-*.ts`) and on simulated ones (`src/testing/sim/`), where one seed determines
 * every event.
 *
 * Invariants:
 * - a call that registers a callback never calls it before it returns;
 * - a cancelled timer never fires;
 * - a closed socket or file calls nothing back.
 */

import type { Duplex } from 'node:stream';

export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Milliseconds of a monotonic clock; the origin is arbitrary. */
  monotonic(): number;
  /** Like `monotonic`, but it also counts a suspension of the machine. Setting the wall clock does not move it. */
  elapsed(): number;
  /** The machine's present boot, and its uptime including suspensions. Undefined if the system names no boots. Slow. */
  boot(): { readonly id: string; readonly uptimeMs: number } | undefined;
  /**
   * The wall clock in milliseconds since the Unix epoch. It may jump. Of all deadlines, only those given as Unix times
   * depend on it.
   */
  wall(): number;
  /** Milliseconds of CPU time that all threads of the process have used. The reading may be a millisecond old. */
  cpu(): number;
}

export interface Timers {
  /** Calls `callback` once, after at least `ms` milliseconds. */
  after(ms: number, callback: () => void): Timer;
  /** Calls `callback` every `ms` milliseconds. After a stall it is called once, not once per missed interval. */
  every(ms: number, callback: () => void): Timer;
  /**
   * Calls `callback` at the end of the loop iteration, after all input that is ready now has been delivered
   * (setImmediate).
   */
  defer(callback: () => void): void;
}

export interface Random {
  /** A number in [0, 1). */
  float(): number;
  /** `length` random bytes. */
  bytes(length: number): Uint8Array;
}

/** The identity in a currently valid certificate that a trusted CA has signed. */
export interface Certificate {
  /** The holder's name, for messages only. */
  readonly holder: string;
  /** Undefined unless the subject has exactly one. */
  readonly commonName?: string | undefined;
  readonly uris: readonly string[];
  /** Whether the signing CA is trusted to sign node certificates. */
  readonly isOfNodes: boolean;
  /** Start and end of the validity period, in Unix milliseconds. */
  readonly begins: number;
  readonly expires: number;
  /** Whether the certificate was issued for this host name or IP address. */
  isFor(host: string): boolean;
}

/** What the TLS handshake established about the peer. */
export interface Encryption {
  /** The peer's certificate, or undefined if it was missing or invalid. */
  readonly certificate: Certificate | undefined;
  /** Why the peer's certificate is invalid. */
  readonly fault: string | undefined;
}

/**
 * One end of a byte stream. The first owner sets handlers as soon as it receives the socket. A later owner sets its
 * own, which replace them.
 */
export interface Socket {
  /** `host:port` of the other end. */
  readonly remote: string;
  /** Undefined if the connection is not encrypted. */
  readonly encryption?: Encryption | undefined;
  /** Bytes that were given to `write` and that the system has not taken yet. */
  readonly queued: number;
  /** Unsent bytes of the current write, if known. `queued` counts that write in full until it completes. */
  readonly inFlight?: number | undefined;
  /** Whether the node itself delays the queued bytes, so that the client is not to blame. */
  readonly isOutputHeld?: boolean | undefined;
  /** Queues bytes. The caller must not change them until `queued` is zero: then the system has copied all of them. */
  write(bytes: Uint8Array): void;
  /** Writes `bytes[start, end)`. Bytes that cannot be sent now are copied, so the caller may reuse the buffer. */
  writeCopy(bytes: Uint8Array, start: number, end: number): void;
  /** Queues a string in which each character code is one byte. */
  writeLatin1(text: string): void;
  /** Pauses and resumes the delivery of data (TCP back-pressure). */
  pause(): void;
  resume(): void;
  /** Tells the other end that its input waits in a queue that moves. Only a virtual connection can. */
  reportProgress?(): void;
  /** Sends the queued bytes, then FIN. */
  end(): void;
  /** Closes the connection at once. Queued bytes are lost. */
  destroy(): void;
  on(handlers: SocketHandlers): void;
  /** Hands a real connection to a server of Node.js, with `first` back in its input. No more handlers are called. */
  release?(first: Uint8Array): Duplex;
}

export interface SocketHandlers {
  /** True if `data` does not keep its bytes after it returns, so the socket may reuse the read buffer. */
  readonly borrows?: boolean;
  /** Called with received bytes. The handler may keep them unless `borrows` is set. */
  data(bytes: Uint8Array): void;
  /** Called when the other end has sent FIN. This end can still write. */
  end(): void;
  /** Called when the write queue has emptied, if a `write` had left bytes in it. */
  drain(): void;
  /** Called exactly once, as the last callback, when the connection closes for any reason. */
  close(error?: Error): void;
}

export interface Listener {
  readonly port: number;
  /** Stops listening. Open sockets stay open. */
  close(): void;
}

/** `listen` rejects with this error. `code`: `taken` if the port is in use, otherwise `other`. */
export class ListenError extends Error {
  readonly code: 'taken' | 'other';
  constructor(code: 'taken' | 'other', message: string) {
    super(message);
    this.code = code;
  }
}

export interface Network {
  /**
   * Port 0 chooses a free port. Sockets are half-open: a FIN from the client does not close them. They use TCP_NODELAY.
   */
  listen(host: string, port: number, accept: (socket: Socket) => void): Promise<Listener>;
  /**
   * Dials another node. Returns the socket at once and connects in the background, with TLS if `tls.dials`. Then it
   * calls `connected`, or the socket's `close`. The caller checks which node the other end's certificate names.
   */
  dial(host: string, port: number, connected: () => void): Socket;
  /** Whether the host of a socket's `remote` is an address of this machine. */
  isOwnAddress(host: string): boolean;
  /** The node's TLS support, or undefined if it has no certificate. */
  readonly tls?: Tls | undefined;
}

/** Returns why a peer that sees this handshake result would refuse the node, or undefined if it would accept. */
export type PeerValidator = (seen: Encryption) => string | undefined;

export interface Tls {
  /** Whether this node dials others with TLS. */
  readonly dials: boolean;
  /** Whether this node refuses connections without TLS. */
  readonly isRequired: boolean;
  /** Whether this node refuses clients without a certificate. It always refuses other nodes without one. */
  readonly asksClients: boolean;
  /** SHA-256 of this node's certificate, as `AB:CD:…`. */
  readonly fingerprint: string;
  /** The CAs that may sign the certificates of nodes, as PEM. */
  readonly nodeCa?: string;
  /** The earliest expiry time in this node's certificate chain, in Unix milliseconds. */
  readonly expires: number;
  /** The CA's name, if a CA certificate expires before the node's own. */
  readonly expiringAuthority?: string | undefined;
  /** Checks this node's certificate as a peer would, now and whenever its files change, and logs what is wrong. */
  checkOwn?(validatePeer: PeerValidator): void;
  /** Is called with each connection that `accept` has encrypted. The node sets it. */
  onAccept?: ((socket: Socket) => void) | undefined;
  /**
   * Starts the TLS handshake on an accepted connection, from which `first` was read. Calls `ready` with the encrypted
   * connection, or `failed` with the reason why there is none. From now on the caller may only
   * destroy `socket`. `protocols` are offered by ALPN, the preferred one first.
   */
  accept(
    socket: Socket,
    first: Uint8Array,
    ready: (socket: Socket) => void,
    failed: (why: string) => void,
    protocols?: readonly string[],
  ): void;
}

/** An open file. Only one write may be in flight: the caller must wait for the callback before the next `write`. */
export interface DiskFile {
  readonly path: string;
  /** Writes all of `bytes` at `position`, asynchronously. With `dsync` the bytes are durable when `done` is called. */
  write(bytes: Uint8Array, position: number, done: (error?: DiskError) => void): void;
  /** Like `write`, but synchronous. */
  writeSync(bytes: Uint8Array, position: number): void;
  /**
   * Reads up to `bytes.length` bytes at `position`. Returns the number of bytes read, which is smaller only at the end
   * of the file.
   */
  readSync(bytes: Uint8Array, position: number): number;
  /** fdatasync, synchronous. */
  syncSync(): void;
  /** Size in bytes. */
  size(): number;
  close(): void;
}

export interface OpenOptions {
  /** Creates the file if it does not exist. With `exclusive`, an existing file is an error. */
  create?: boolean;
  exclusive?: boolean;
  /** O_DSYNC: every write is durable when it completes. */
  dsync?: boolean;
  /** Opens the file for reading only, so no write permission is needed. */
  readOnly?: boolean;
}

/** `code`: `missing` (no such file), `exists`, `full` (ENOSPC, EDQUOT), `io` (the rest). The message has the path. */
export class DiskError extends Error {
  readonly code: 'missing' | 'exists' | 'full' | 'io';
  /** `options.cause` is the underlying system error. */
  constructor(code: 'missing' | 'exists' | 'full' | 'io', message: string, options?: { cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

export interface DataDirLock {
  release(): void;
  /** For the operator: which processes the lock does not exclude, and why. Undefined if it excludes every process. */
  readonly gap?: string;
}

/**
 * The files of one machine. Paths are absolute or relative to the working directory of the process. All calls except
 * `DiskFile.write`, `read`, `remove` and `lock` are synchronous. Every error is a `DiskError`.
 */
export interface Disk {
  /** Creates the directory and its parents durably: syncs the parent of each. */
  mkdir(path: string): void;
  /** The names in the directory, sorted. */
  list(path: string): string[];
  exists(path: string): boolean;
  open(path: string, options?: OpenOptions): DiskFile;
  /** Reads a whole file, asynchronously. */
  read(path: string, done: (error: DiskError | undefined, bytes: Uint8Array) => void): void;
  rename(from: string, to: string): void;
  unlink(path: string): void;
  /** Like `unlink`, but asynchronous, because the system needs time to free a large file. */
  remove(path: string, done: (error?: DiskError) => void): void;
  /** Removes an empty directory. */
  rmdir(path: string): void;
  /** Returns the free bytes in this directory's file system, or Infinity if unknown. A smaller write may still fail. */
  free(path: string): number;
  /** fsync of the directory: makes creations, renames and removals in it durable. */
  syncDir(path: string): void;
  /**
   * Locks the directory exclusively, until `release` or until the process ends in any way. Resolves to undefined if
   * another process holds the lock.
   */
  lock(path: string): Promise<DataDirLock | undefined>;
}

/** Functions for passwords and other secrets. */
export interface Secrets {
  /** SHA-256, 32 bytes. */
  digest(bytes: Uint8Array): Uint8Array;
  /** HMAC-SHA-256, 32 bytes. */
  sign(key: Uint8Array, bytes: Uint8Array): Uint8Array;
  /** Compares two byte arrays in constant time: the duration depends only on their lengths. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
  /**
   * Derives a 32-byte key with scrypt (RFC 7914). This blocks a thread of the file I/O pool for up to a second, so the
   * caller must limit concurrent calls.
   */
  stretch(password: Uint8Array, salt: Uint8Array, cost: ScryptCost, done: (key: Uint8Array) => void): void;
}

/** The parameters of scrypt. One run takes 128 · N · r bytes, and time in proportion to N · r · p. */
export interface ScryptCost {
  readonly N: number;
  readonly r: number;
  readonly p: number;
}

/** A task's view of the thread on which it runs. */
export interface ThreadContext {
  /** The size of the stack, which may be less than the task has asked for. */
  readonly stackMb: number;
  /**
   * The task calls this every few milliseconds with a machine-independent estimate of its running time. If the result
   * is false, the task must return, and its output is dropped.
   */
  mayGoOn(workedMs: number): boolean;
  /** Marks output bytes for zero-copy transfer to the caller, if they span their whole buffer. Returns `bytes`. */
  transfer<Bytes extends ArrayBufferView>(bytes: Bytes): Bytes;
  /** State that persists between calls, unless the thread is terminated. */
  readonly kept: { value?: unknown };
}

/**
 * A computation without I/O. Input and output are copied as by `structuredClone`, so shared buffers stay shared. Two
 * calls of one `Thread` never run at the same time, even if the first was ended.
 */
export interface ThreadTask<Input, Output> {
  /** The URL of a module that exports `run` under the function's own name. */
  readonly module: string;
  readonly run: (input: Input, context: ThreadContext) => Output;
  /** Heap limit; by default a quarter of the process's memory. It may be lower while other tasks run. */
  readonly heapMb?: number;
  readonly stackMb: number;
}

/** `replaced`: the program's files have changed since the process started, so no new thread may load them. */
export type ThreadEnd =
  | { readonly end: 'time' | 'memory' | 'replaced' }
  | { readonly end: 'error'; readonly message: string };
export type ThreadResult<Output> = { readonly output: Output } | ThreadEnd;

export interface Thread<Input, Output> {
  /** Starts the thread if needed, runs the task, and ends it after `maxMs` of running. One call at a time. */
  call(input: Input, maxMs: number, done: (result: ThreadResult<Output>) => void): void;
  /** Terminates the thread; the next call restarts it. A call in progress gets no callback. */
  stop(): void;
}

export interface Threads {
  /** Creates a handle. The thread starts lazily, at the first call. */
  open<Input, Output>(task: ThreadTask<Input, Output>): Thread<Input, Output>;
}

/** Resource usage of the node's process, including all threads. */
export interface ProcessUsage {
  readonly pid: number;
  readonly os: string;
  readonly userSeconds: number;
  readonly systemSeconds: number;
  /** The resident set size, or undefined if the system cannot report it at the moment. */
  readonly residentBytes: number | undefined;
  readonly machineBytes: number;
}

export interface Env {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly secrets: Secrets;
  readonly network: Network;
  readonly disk: Disk;
  readonly threads: Threads;
  /** Returns process statistics, for reporting only. Undefined for a simulated node. */
  readonly usage?: () => ProcessUsage;
}

/** The processor cannot run the kernel. */
export class ProcessorError extends Error {}
