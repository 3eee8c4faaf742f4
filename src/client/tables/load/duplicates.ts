/** The records of a load that wait for a unique value, which a later write may free. */
import type { RecordWrite, Step } from './plan.js';

/** A map that may be larger than memory. The empty text stands for no value. */
export interface Scratch {
  get(key: string): string | undefined;
  set(key: string, value: string): void;
}

type Duplicate = Pick<Step, 'write' | 'reason' | 'owners'> & { readonly round: number };

/** Records that exchange values in a cycle must be in one request, so a longer cycle is refused. */
const maxBatchLength = 4 * 1024 ** 2;
const usualBatchLength = 64 * 1024;
/** What a record adds to a request besides its text. */
const overheadLength = 200;

export class Duplicates {
  size = 0;
  readonly #scratch: Scratch;
  /** The number of ids that have ever waited. */
  #ids = 0;
  #round = 0;

  constructor(scratch: Scratch) {
    this.#scratch = scratch;
  }

  set({ write, reason, owners }: Omit<Duplicate, 'round'>): void {
    const earlier = this.#scratch.get(`id ${write.id}`);
    if (earlier === undefined) this.#scratch.set(`at ${this.#ids++}`, write.id);
    if (!earlier) this.size++;
    this.#scratch.set(`id ${write.id}`, JSON.stringify({ write, reason, owners, round: this.#round }));
  }

  delete(id: string): void {
    if (this.size === 0 || !this.#get(id)) return;
    this.#scratch.set(`id ${id}`, '');
    this.size--;
  }

  *values(): Generator<Duplicate> {
    for (let at = 0; at < this.#ids && this.size > 0; at++) {
      const duplicate = this.#get(this.#scratch.get(`at ${at}`)!);
      if (duplicate) yield duplicate;
    }
  }

  /** Yields each record once, after or together with those that it waits for. */
  *batches(): Generator<RecordWrite[]> {
    this.#round++;
    const batch: RecordWrite[] = [];
    let length = 0;
    for (const root of this.values())
      for (const write of this.#ownersFirst(root.write.id)) {
        batch.push(write);
        length += write.text!.length + overheadLength;
        if (length < (write.id === root.write.id ? usualBatchLength : maxBatchLength)) continue;
        length = 0;
        yield batch.splice(0);
      }
    if (batch.length > 0) yield batch;
  }

  *#ownersFirst(rootId: string): Generator<RecordWrite> {
    const path = this.#visit(rootId) ? [rootId] : [];
    while (path.length > 0) {
      const { write, owners } = this.#get(path.at(-1)!)!;
      const owner = owners!.find((id) => this.#visit(id));
      if (owner !== undefined) path.push(owner);
      else if (path.pop()) yield write;
    }
  }

  /** Returns whether the record waits, and this round had not yet reached it. */
  #visit(id: string): boolean {
    const duplicate = this.#get(id);
    if (!duplicate || duplicate.round === this.#round) return false;
    this.set(duplicate);
    return true;
  }

  #get(id: string): Duplicate | undefined {
    const text = this.#scratch.get(`id ${id}`);
    return text ? JSON.parse(text) : undefined;
  }
}
