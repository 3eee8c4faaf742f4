/** The value of the position key: how far an import has come, and from which source. */
import { printable } from '../../terminal/report.js';
import { displayKey } from '../import-stats.js';
import type { StreamPosition } from './batches.js';
import { copyAgainAdvice, keepCopyAdvice, saveCopyAdvice } from './errors.js';
import type { Notes } from './rewrite.js';

/** The progress of an import. One started by release 0.7 may lack `runId`, `isComplete`, `copiedMs` and `received`. */
export interface Position extends StreamPosition {
  readonly phase: 'copying' | 'following' | 'finishing' | 'failed';
  /** The replication id of the source. */
  readonly id: string;
  /** The `run_id` of the source: its identity (identity.ts). */
  readonly runId?: string | undefined;
  /** The `run_id` of a server that a scan refused to trust. It stays refused even after it has gained new keys. */
  readonly refusedRunId?: string | undefined;
  /** The address of a source that is followed by scan. */
  readonly scanned?: string;
  /** Whether the snapshot, or the first scan, has been copied to its end. */
  readonly isComplete?: boolean;
  /** When the last write was copied. */
  readonly copiedMs?: number;
  /** The offset that the importer had received at this commit. The bytes after `offset` were in its spool. */
  readonly received?: number;
  /** The names of the function libraries that the import has loaded. */
  readonly libraries: readonly string[];
  readonly notes?: Notes;
  /** Why the import failed: a message in `failure`, or the rejected command in `refusal`. */
  readonly failure?: string;
  readonly refusal?: Refusal;
}

type Refusal = readonly [command: string, key: string, error: string];

export const parsePosition = (value: string): Position | undefined =>
  value.includes(' {"') ? (JSON.parse(value.slice(value.indexOf(' '))) as Position) : undefined;

/** Whether the initial copy is complete. Undefined if the position does not record this. */
export function isCopyComplete({ isComplete, phase, scanned }: Position): boolean | undefined {
  return isComplete ?? (scanned || phase === 'failed' ? undefined : phase !== 'copying');
}

export const wayToKeep = (position: Position): string =>
  isCopyComplete(position) === false ? saveCopyAdvice : keepCopyAdvice;

/** Advice for an import that cannot be resumed. The option that keeps the keys comes before the one that deletes. */
export const waysToContinue = (position: Position): string => `${wayToKeep(position)}; ${copyAgainAdvice}`;

export function describeRefusal([command, key, error]: Refusal): string {
  const reason = /unknown redis command/i.test(error) ? 'Distributed does not have this command' : printable(error);
  return `cannot copy ${printable(command)} ${displayKey(key)}: ${reason}; remove the cause`;
}

/** The cause of a failure, without the advice that version 0.7 stored with it. */
export const causeOfFailure = ({ failure = '', refusal }: Position): string =>
  refusal ? describeRefusal(refusal) : failure.replace(/[;,]( and| then)? copy again with --follow --replace$/, '');

export const failureOf = (position: Position): string => `${causeOfFailure(position)}. ${waysToContinue(position)}`;
