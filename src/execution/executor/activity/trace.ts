/** Tracks the timing of one long request. Its report contains no keys or arguments, so it is safe to log. */

import type { Clock } from '../../../shared/env/env.js';
import { labelOf } from '../../commands/scripts/run.js';
import { commandNamed } from '../../commands/table/lookup.js';
import type { Client } from '../client.js';
import { type Call, type Cost, declaredKeys, partsOf } from '../request.js';

/** The number of keys that a complete attempt has read or written, and its hit and miss counts. */
export interface Touched extends Omit<Cost, 'micros'> {
  readonly keys: number;
}

/** The report on a long request. docs/operating/troubleshooting.md explains the fields. */
export interface LongReport {
  readonly user: string;
  readonly remote: string;
  readonly command: string;
  /** The digest of the request's first script, or empty if it has none. */
  readonly digest: string;
  readonly keys: number;
  readonly runningMs: number;
  readonly waitingMs: number;
  readonly reservedMs: number;
}

/** The name of the command from which a call was built. */
export function commandOf({ program, sent }: Call): string {
  switch (program.kind) {
    case 'etcd':
      return `etcd|${program.request[0]}`;
    case 'replay':
      return 'commit';
    case 'exec':
      return 'exec';
    case undefined:
      return commandNamed(sent?.args[0] ?? ('source' in program ? 'eval' : program[0]!))!.name;
  }
}

class Stopwatch {
  readonly #clock: Clock;
  #sumMs = 0;
  #startedAt: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isRunning(): boolean {
    return this.#startedAt !== undefined;
  }

  get ms(): number {
    return this.#sumMs + (this.#startedAt === undefined ? 0 : this.#clock.monotonic() - this.#startedAt);
  }

  start(): void {
    this.#startedAt ??= this.#clock.monotonic();
  }

  stop(): void {
    this.#sumMs = this.ms;
    this.#startedAt = undefined;
  }
}

export class Trace {
  readonly client: Client;
  readonly call: Call;
  readonly run: Stopwatch;
  readonly wait: Stopwatch;
  readonly reservation: Stopwatch;
  touched: Touched | undefined;
  /** Whether the request has got a thread. It may have returned it since, to wait for memory for its reply. */
  hasThread = false;
  #reservedKeys = 0;
  #digest: string | undefined;

  constructor(clock: Clock, client: Client, call: Call) {
    this.client = client;
    this.call = call;
    this.run = new Stopwatch(clock);
    this.wait = new Stopwatch(clock);
    this.reservation = new Stopwatch(clock);
    this.wait.start();
  }

  /** Times an attempt that has just begun on a thread. */
  timeRun<T>(run: Promise<T>): Promise<T> {
    this.wait.stop();
    this.run.start();
    return run.finally(() => {
      this.run.stop();
      this.wait.start();
    });
  }

  /** Called when the leader has reserved a footprint of `keys` keys. */
  onReserved(keys: number): void {
    this.#reservedKeys = Math.max(this.#reservedKeys, keys);
    this.reservation.start();
  }

  onReleased(): void {
    this.reservation.stop();
  }

  report(): LongReport {
    const { client, call } = this;
    const script = partsOf(call.program).find((part) => 'source' in part);
    this.#digest ??= script ? labelOf(script) : '';
    return {
      user: client.identity.user,
      remote: client.remote,
      command: commandOf(call),
      digest: this.#digest,
      keys: this.touched?.keys ?? (this.#reservedKeys || new Set(declaredKeys(call.program)).size),
      runningMs: Math.round(this.run.ms),
      waitingMs: Math.round(this.wait.ms),
      reservedMs: Math.round(this.reservation.ms),
    };
  }
}
