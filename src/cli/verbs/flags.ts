/** The parsed flags of the commands in commands.ts. */
import type { Moment } from '../../client/history/history.js';
import type { AtFlags } from '../at.js';

export interface VerbFlags extends AtFlags {
  readonly timeout: number;
  readonly json?: true;
}

export interface ReadFlags extends VerbFlags {
  readonly asOf?: Moment;
}

export interface SetFlags extends VerbFlags {
  readonly ttl?: number;
  readonly ifAbsent?: true;
  readonly ifRevision?: number;
  readonly raw?: true;
}

export interface DelFlags extends VerbFlags {
  readonly prefix?: string;
  readonly yes?: true;
  readonly raw?: true;
}

export interface ListFlags extends ReadFlags {
  readonly values?: true;
  readonly null?: true;
  readonly limit?: number;
}

export interface DuFlags extends VerbFlags {
  readonly top: number;
}

export interface WatchFlags extends VerbFlags {
  readonly after?: number;
  readonly initial?: true;
}

export interface RegisterFlags extends VerbFlags {
  readonly ttl: number;
}

export interface LockFlags extends RegisterFlags {
  readonly wait?: number;
  readonly label?: string;
  readonly permits?: number;
  readonly value?: string;
}

export interface LocksFlags extends VerbFlags {
  readonly release?: true;
  readonly token?: number;
}
