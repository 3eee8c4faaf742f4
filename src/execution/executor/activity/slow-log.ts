/**
 * The entries of SLOWLOG.
 *
 * Invariant: no entry has a password. Only key commands are logged, also within an EXEC.
 */

import { type ExcerptSize, excerptOf, excerptOfPacked } from '../../../core/store/excerpts.js';
import { wordsOf } from '../../commands/etcd/requests.js';
import { labelOf } from '../../commands/scripts/run.js';
import { keysOf } from '../../commands/table/lookup.js';
import type { Client } from '../client.js';
import type { Call } from '../request.js';
import type { Part } from '../run-request.js';

/** Limits on the arguments that a slow log entry shows, as in Redis. */
const excerptSize: ExcerptSize = { args: 32, bytes: 128 };

export type SlowEntry = readonly [
  id: number,
  unixSeconds: number,
  micros: number,
  args: readonly string[],
  remote: string,
  clientName: string,
];

/** Summarizes a queued command as its name and first key. */
function summaryOf(part: Part): string {
  const [name, [key]] =
    'source' in part
      ? [`${part.isFunction ? 'FCALL' : 'EVALSHA'} ${labelOf(part)}`, part.keys]
      : [part[0]!, keysOf(part)];
  return key === undefined ? name : `${name} ${key}`;
}

function argsOf({ program, sent, bulk }: Call): readonly string[] {
  if (program.kind === 'replay') return ['COMMIT'];
  if (program.kind === 'etcd') return excerptOf(wordsOf(program.request), excerptSize);
  if (program.kind === 'exec') {
    const count = bulk?.isPart?.reduce((sum, isPart) => sum + isPart, 0) ?? program.parts.length;
    return excerptOf(['EXEC', ...program.parts.slice(0, excerptSize.args).map(summaryOf)], excerptSize, 1 + count);
  }
  if (sent?.packed) return excerptOfPacked(sent.packed, excerptSize);
  return excerptOf(sent?.args ?? ('source' in program ? [summaryOf(program)] : program), excerptSize);
}

export class SlowLog {
  /** A negative value disables the slow log. */
  thresholdMicros = 10_000;
  #maxLength = 128;
  #nextId = 0;
  /** The slow log entries, oldest first. */
  readonly entries: SlowEntry[] = [];

  get maxLength(): number {
    return this.#maxLength;
  }

  set maxLength(length: number) {
    this.#maxLength = length;
    this.entries.splice(0, this.entries.length - length);
  }

  isSlow(micros: number): boolean {
    return this.thresholdMicros >= 0 && micros >= this.thresholdMicros;
  }

  add({ remote, name }: Client, call: Call, micros: number, wallMs: number): void {
    const [shownName] = excerptOf([name], excerptSize);
    this.entries.push([this.#nextId++, Math.floor(wallMs / 1_000), micros, argsOf(call), remote, shownName!]);
    if (this.entries.length > this.#maxLength) this.entries.shift();
  }
}
