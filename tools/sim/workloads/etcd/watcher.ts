/**
 * A watcher of etcd's API that resumes at any node, as etcd's clients do, and checks etcd's guarantees: events come in
 * order, once, without gaps and in whole revisions, and no header or notice of progress passes an event.
 */
import { Violation } from '../../check/violation.js';
import type { EtcdClient, EtcdStream, Event, KeyValue, Response } from './client.js';

/** A change that a client was told of. `kv` is undefined for a deletion, or if its counters are unknown. */
export interface Acknowledged {
  readonly revision: number;
  readonly key: string;
  readonly kv?: KeyValue | undefined;
}

export function fail(text: string): never {
  throw new Violation('etcd', text);
}

export const isSame = (a: KeyValue | null | undefined, b: KeyValue | null | undefined): boolean =>
  JSON.stringify(a ?? null) === JSON.stringify(b ?? null);

/** Keys that end in `.a` and `.b` are always written together. */
const twinOf = (key: string): string => key.replace(/\.[ab]$/, (end) => (end === '.a' ? '.b' : '.a'));

/** The revisions (`after`, `position`] that the watcher has followed without a compaction. */
interface Stretch {
  readonly after: number;
  position: number;
}

export class Watcher {
  readonly #range: { readonly key: string; readonly range_end: string };
  readonly #counts: Record<'etcd events' | 'etcd progress' | 'etcd compactions', number>;
  readonly #stretches: Stretch[] = [];
  readonly #seen = new Map<string, Event>();
  /** The keys at the position. Undefined until they are listed. */
  #keys: Map<string, KeyValue> | undefined;

  constructor(
    key: string,
    range_end: string,
    counts: Record<'etcd events' | 'etcd progress' | 'etcd compactions', number>,
  ) {
    this.#range = { key, range_end };
    this.#counts = counts;
  }

  /** Lists the keys if it has to, and opens a stream from its position. */
  async resume(client: EtcdClient, onEnd: () => void): Promise<EtcdStream> {
    if (!this.#keys) {
      const { kvs, header } = await client.call('Range', this.#range);
      this.#keys = new Map(kvs.map((kv) => [kv.key, kv]));
      this.#stretches.push({ after: header.revision, position: header.revision });
    }
    const stream = client.open('Watch', { message: (response) => this.#receive(response, onEnd), end: onEnd });
    const start_revision = this.#stretches.at(-1)!.position + 1;
    stream.send({ create_request: { ...this.#range, start_revision, prev_kv: true, progress_notify: true } });
    return stream;
  }

  #receive({ header, events, created, canceled, compact_revision, cancel_reason }: Response, onEnd: () => void): void {
    const stretch = this.#stretches.at(-1)!;
    if (canceled) {
      if (compact_revision <= stretch.position + 1)
        fail(`a watch after ${stretch.position} was canceled: ${cancel_reason}`);
      this.#counts['etcd compactions']++;
      this.#keys = undefined;
      onEnd();
    }
    if (created || canceled) return;
    if (header.revision < stretch.position) fail(`a watch went back from ${stretch.position} to ${header.revision}`);
    let last = stretch.position + 1;
    for (const event of events) {
      const { key, mod_revision: revision } = event.kv;
      if (revision < last || revision > header.revision) fail(`the event of ${key} at ${revision} is out of order`);
      const twin = twinOf(key);
      const isWhole = events.some(({ kv }) => kv.key === twin && kv.mod_revision === revision);
      if (!isWhole && this.#has(twin)) fail(`revision ${revision} came without its event of ${twin}`);
      last = revision;
      this.#apply(event);
    }
    this.#counts[events.length > 0 ? 'etcd events' : 'etcd progress'] += events.length || 1;
    stretch.position = header.revision;
  }

  #has(key: string): boolean {
    const { key: from, range_end: to } = this.#range;
    return to === '' ? key === from : key >= from && key < to;
  }

  #apply(event: Event): void {
    const { type, kv, prev_kv } = event;
    const old = this.#keys!.get(kv.key);
    const name = `${kv.mod_revision} ${kv.key}`;
    if (this.#seen.has(name)) fail(`the event at ${name} came twice`);
    if (!isSame(prev_kv, old)) fail(`the event at ${name} follows ${prev_kv?.mod_revision}, not ${old?.mod_revision}`);
    const counters = [old?.create_revision ?? kv.mod_revision, (old?.version ?? 0) + 1];
    if (type === 'PUT' && `${[kv.create_revision, kv.version]}` !== `${counters}`)
      fail(`${name} lacks the counters ${counters}`);
    this.#seen.set(name, event);
    if (type === 'PUT') this.#keys!.set(kv.key, kv);
    else this.#keys!.delete(kv.key);
  }

  check(acknowledged: readonly Acknowledged[]): void {
    for (const { revision, key, kv } of acknowledged) {
      if (!this.#has(key) || !this.#stretches.some(({ after, position }) => revision > after && revision <= position))
        continue;
      const event = this.#seen.get(`${revision} ${key}`);
      if (!event) fail(`a watch has passed revision ${revision} without the event of ${key}`);
      if (kv && !isSame(event.kv, kv))
        fail(`${key} was written as ${JSON.stringify(kv)}, but came as ${JSON.stringify(event.kv)}`);
    }
  }
}
