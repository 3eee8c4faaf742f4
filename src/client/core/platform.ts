/** The client's clock, timers and network, provided by Node.js (real-platform.ts) or by the simulator. */
import type { TestServerChange } from '../../shared/protocol/test-channel.js';
import type { Address } from '../address.js';

export interface Timer {
  cancel(): void;
  /** Sets whether the timer keeps the process alive (the default). Simulated timers lack this. */
  keepAlive?(keeps: boolean): void;
}

/** An open connection of the line protocol. */
export interface Wire {
  readonly address: Address;
  /** The time at which the last bytes arrived. */
  heardMs: number;
  /** Whether a login needs no `plainTextProbe`: the wire is encrypted, or the node has already served it. */
  readonly takesLogin?: boolean;
  /** Whether it was opened with the login from a data directory. */
  readonly isLocalAdmin?: boolean;
  /** `reply` gets each line without its newline, and may keep the bytes. `closed` is not called after `close`. */
  on(handlers: { reply(line: Buffer): void; closed(reason: string): void }): void;
  /** Sends complete lines. */
  send(lines: Uint8Array): void;
  /** A virtual connection lacks these, because it shares its socket. */
  pause?(): void;
  resume?(): void;
  /** Only a virtual connection has this. Later ones get a new socket, which a proxy may lead to a healthy node. */
  retireSocket?(): void;
  close(): void;
}

export interface Identity {
  readonly host: string;
  readonly pid: number;
}

export interface Platform {
  /** This process's host and pid. Absent in a simulation. */
  readonly identity?: Identity;
  /** Milliseconds of a monotonic clock. */
  now(): number;
  /** Like `now`, but it also counts the time in which the machine has slept. Absent if there is no such time. */
  leaseNow?(): number;
  after(ms: number, callback: () => void): Timer;
  /** Runs `callback` after the current callback and any promise callbacks that are running now. */
  defer(callback: () => void): void;
  /** Runs `callback` after the input that has already arrived on the connections. */
  afterInput(callback: () => void): void;
  /** Returns a random number in [0, 1). */
  random(): number;
  warn?(text: string): void;
  /** Implements `Core.onTestServerChange`. Returns a function that stops listening. */
  onTestServerChange?(listener: (change: TestServerChange) => void): () => void;
  /**
   * Opens a connection. Rejects with an Error that begins with the address; its `cause` is the socket error, if any.
   */
  open(address: Address, timeoutMs: number): Promise<Wire>;
}
