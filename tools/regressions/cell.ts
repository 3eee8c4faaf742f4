/** A cell of the grid: an application, and the load that calls it. */
import type { Db, DbOptions } from '../../src/client/client.js';
import type { SeededRandom } from '../../src/sim/sim.js';
import type { Totals } from './totals.js';

/** What an application may use. It must await nothing else, because time is simulated. */
export interface Context {
  /** The client of a caller or worker. They are spread evenly over the cell's clients. */
  db(caller?: number): Db;
  readonly totals: Totals;
  readonly random: SeededRandom;
  sleep(ms: number): Promise<void>;
  /** Whether the load still starts calls. */
  isLoaded(): boolean;
  /** Aborts when all calls have ended. */
  readonly shutdown: AbortSignal;
  /** Adds work that is not a measured call. The run waits for it, and counts its rejection as an error. */
  spawn(work: Promise<unknown>): void;
  /** Reports a wrong result. */
  wrong(text: string): void;
}

/** One unit of an application's work, such as a request. Its throughput is measured, and its rejections are counted. */
export type Call = (caller: number) => Promise<unknown>;
export type Application = (context: Context) => Call | Promise<Call>;

/** Callers that each wait for their previous call, or arrivals at a fixed rate, which can overload a client. */
export type Load = { readonly callers: number } | { readonly perSecond: number };

export interface Cell {
  readonly name: string;
  readonly application: Application;
  readonly load: Load;
  /** The number of clients, which stand for processes. Default: 1. */
  readonly clients?: number;
  readonly options?: DbOptions;
  /** The round trip between any two machines. Default: about 1 ms. */
  readonly roundTripMs?: number;
  /** The bandwidth of a connection. Default: unlimited. */
  readonly bytesPerMs?: number;
  /** The time that a request takes from a client to a node, if that is longer. */
  readonly clientDelayMs?: number;
  /** The memory of each node. */
  readonly memoryBytes?: number;
  /** Kills the leader this long after the load has begun. */
  readonly failoverAtMs?: number;
  /** The load ends after this time, or after `maxCalls` calls have succeeded. */
  readonly durationMs: number;
  readonly maxCalls: number;
}
