/** What a client needs of the outside world: that of Node.js (real-platform.ts), or that of the simulator. */
import type { Address } from '../address.js';

export interface Timer {
  cancel(): void;
  /** Whether it keeps the process alive, as it does at first. A simulated timer has no such effect. */
  keepAlive?(keeps: boolean): void;
}

/** An open connection of the line protocol. */
export interface Wire {
  readonly address: Address;
  /** The time at which the last bytes arrived. */
  heardMs: number;
  /** `reply` gets each line without its newline, and may keep the bytes. `closed` is not called after `close`. */
  on(handlers: { reply(line: Buffer): void; closed(reason: string): void }): void;
  /** Sends complete lines. */
  send(lines: Uint8Array): void;
  pause(): void;
  resume(): void;
  close(): void;
}

export interface Identity {
  readonly host: string;
  readonly pid: number;
}

export interface Platform {
  /** Of this process. A simulated one has none. */
  readonly identity?: Identity;
  /** Milliseconds of a monotonic clock. */
  now(): number;
  after(ms: number, callback: () => void): Timer;
  /** Calls back after the present callback, and the promise callbacks that run now. */
  defer(callback: () => void): void;
  /** A number in [0, 1). */
  random(): number;
  warn?(text: string): void;
  /** As in `Core`. Returns a function that stops listening. */
  onTestServerChange?(listener: () => void): () => void;
  /** Rejects with an Error that begins with the address. Its `cause` is the error of the socket, if there is one. */
  open(address: Address, timeoutMs: number): Promise<Wire>;
}
