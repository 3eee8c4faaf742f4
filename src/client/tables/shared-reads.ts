/**
 * Lets the writes that wait for one record (record-order.ts) use each other's reads. So any number of calls that write
 * nothing, such as duplicate inserts, take the round trips of one.
 *
 * Invariants:
 * - A call uses only a reply whose request was sent after the call began, so it sees all that had ended by then.
 * - No reply outlives a write of these calls, or a newer reply that was read without it. So no call sees an older state
 *   than the call before it.
 */
import type { Engine } from '../core/engine.js';
import type { Word } from '../line-codec.js';

/** The part of one call. */
export interface SharedReads {
  read<Reply>(args: readonly Word[], send: () => Promise<Reply>): Promise<Reply>;
  /** To be called before anything that may write. */
  forget(): void;
  /** Whether a call was refused as a duplicate, so that it pays to look for one before a write. */
  expectsDuplicate(): boolean;
}

export class RecordReads {
  hasMetDuplicate = false;
  /** By request. `calls` is the number of calls that had begun when it was sent. */
  readonly #replies = new Map<string, { readonly reply: unknown; readonly calls: number }>();
  readonly #engine: Engine;
  #calls = 0;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** To be called when a call begins. */
  join(): SharedReads {
    const replies = this.#replies;
    const number = ++this.#calls;
    const used = new Set<string>();
    const read = async <Reply>(args: readonly Word[], send: () => Promise<Reply>): Promise<Reply> => {
      const request = JSON.stringify(args);
      const known = replies.get(request);
      used.add(request);
      if (known && number <= known.calls) return known.reply as Reply;
      for (const other of replies.keys()) if (other === request || !used.has(other)) replies.delete(other);
      const calls = this.#calls;
      const reply = await send();
      if (!this.#engine.readsStale) replies.set(request, { reply, calls });
      return reply;
    };
    return { read, forget: () => replies.clear(), expectsDuplicate: () => this.hasMetDuplicate };
  }
}
