/** The structured replies that the client reads, each with its type and one decoder. */
import { DistributedError } from './errors.js';
import type { Answer } from './reply.js';

/** A decoder checks only the outer shape, so its cost does not grow with the reply. It throws the code `protocol`. */
export function decoder<T extends Answer>(
  command: string,
  hasShape: (answer: Answer) => boolean,
): (answer: Answer) => T {
  return (answer) => {
    if (!hasShape(answer)) throw new DistributedError('protocol', `the node has sent a malformed reply to ${command}`);
    return answer as T;
  };
}

export function hasRevisionAnd(list: string, answer: Answer): boolean {
  const fields: Record<string, unknown> = Object(answer);
  return typeof fields.revision === 'number' && Array.isArray(fields[list]);
}

export type RangePage = {
  readonly revision: number;
  /** A value is null if it is too large for the page. */
  readonly entries: readonly (readonly [key: Buffer, value: Buffer | null, revision: number])[];
  readonly next: Buffer | null;
};

/** Decodes the reply to `RANGE … REVISIONS`. */
export const rangePageOf = decoder<RangePage>('RANGE', (answer) => hasRevisionAnd('entries', answer));

type KeyPage = { readonly revision: number; readonly keys: readonly Buffer[]; readonly next: Buffer | null };

/** Decodes the reply to a `RANGE` without values. */
export const keyPageOf = decoder<KeyPage>('RANGE', (answer) => hasRevisionAnd('keys', answer));

export type ChangeRow = readonly [type: Buffer, key: Buffer, value: Buffer | null, revision: number];
export type ChangePage = { readonly revision: number; readonly changes: readonly ChangeRow[]; readonly skip?: number };

export const changePageOf = decoder<ChangePage>('CHANGES', (answer) => hasRevisionAnd('changes', answer));

type StreamRow = readonly [id: Buffer, fields: readonly Buffer[] | null];

export const streamRowsOf = decoder<readonly StreamRow[]>('XRANGE', Array.isArray);

type Claim = readonly [cursor: Buffer, rows: readonly StreamRow[], deletedIds: readonly Buffer[]];

export const claimOf = decoder<Claim>('XAUTOCLAIM', (answer) => Array.isArray(answer) && answer.length >= 3);

/** The number of dead letters that a script has put back, and the range that remains, if any. */
export type RetryStep = readonly [count: number] | readonly [count: number, start: Buffer, end: Buffer];

export const retryStepOf = decoder<RetryStep>(
  'EVAL',
  (answer) => Array.isArray(answer) && typeof answer[0] === 'number',
);
