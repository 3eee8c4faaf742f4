/** One watch stream to each side. */
import { expect } from 'vitest';
import { hangMs } from '../../../support/cluster.js';
import type { Message, Stream } from '../support/client.js';
import { everyKey, type Pair, revisionOf } from './pair.js';
import { describeRequest, type Side } from './side.js';

interface Event {
  readonly kv: { readonly key: string; readonly mod_revision: string };
}

const byRevisionAndKey = ({ kv: a }: Event, { kv: b }: Event): number =>
  Number(a.mod_revision) - Number(b.mod_revision) || Buffer.compare(bytesOf(a.key), bytesOf(b.key));
const bytesOf = (key: string): Buffer => Buffer.from(key, 'base64');

/** What one side has sent. Servers are free in how they group revisions, so this keeps only each watcher's events. */
class Received {
  readonly side: Side;
  readonly stream: Stream;
  #events: Record<string, Event[]> = {};
  /** For each watcher, the revision up to which it must have everything. */
  readonly #complete = new Map<string, bigint>();

  constructor(side: Side, stream: Stream) {
    this.side = side;
    this.stream = stream;
  }

  /** Records events and progress. Returns false for any other message. */
  #record(message: Message): boolean {
    if (message.failure || message.created || message.canceled) return false;
    const id = message.watch_id as string;
    const events = message.events as Event[];
    if (events.length === 0) {
      for (const other of this.#complete.keys()) this.#complete.set(other, revisionOf(message));
      return true;
    }
    const first = BigInt(events[0]!.kv.mod_revision);
    const last = BigInt(events.at(-1)!.kv.mod_revision);
    expect(first, 'an event follows its whole revision, or progress').toBeGreaterThan(this.#complete.get(id) ?? 0n);
    expect(revisionOf(message)).toBeGreaterThanOrEqual(last);
    this.#complete.set(id, message.fragment ? last - 1n : last);
    // Our events of one revision come in the order of their keys, and etcd's in that of the operations.
    this.#events[id] ??= [];
    this.#events[id].push(...(this.side.members.ours ? events : events.toSorted(byRevisionAndKey)));
    return true;
  }

  /** Returns the next message that is neither events nor progress. */
  async answer(): Promise<Message> {
    for (;;) {
      const message = await this.stream.next();
      if (this.#record(message)) continue;
      if (message.canceled) this.#complete.delete(message.watch_id as string);
      return this.side.normalize(message);
    }
  }

  /** Returns the events up to the last change. etcd drops a progress request while a watcher is behind. */
  async events(): Promise<Message> {
    for (const deadline = performance.now() + hangMs; performance.now() < deadline; ) {
      this.stream.write({ progress_request: {} });
      for (let message = await this.stream.poll(25); message; message = await this.stream.poll(25)) {
        if (!this.#record(message)) return { unexpected: this.side.normalize(message) };
        if (message.watch_id !== '-1' || revisionOf(message) < this.side.changes.at(-1)!) continue;
        const events = this.side.normalize(this.#events);
        this.#events = {};
        return events;
      }
    }
    throw new Error('a progress request has no answer');
  }
}

export class Watches {
  /** The ids of the watchers that a sequence may cancel. */
  readonly ids = new Set<string>();
  readonly #pair: Pair;
  readonly #member: number;
  readonly #received: readonly Received[];

  constructor(pair: Pair, member: number, user = pair.user) {
    this.#pair = pair;
    this.#member = member;
    this.#received = [pair.etcd, pair.ours].map(
      (side) => new Received(side, side.client(member).stream('Watch/Watch', side.tokens.get(user ?? ''))),
    );
  }

  /** A stream with one lasting watcher, without which etcd would answer no progress request. */
  static async open(pair: Pair, member: number): Promise<Watches> {
    const watches = new Watches(pair, member);
    await watches.create(everyKey);
    watches.ids.clear();
    return watches;
  }

  write(body: Message): void {
    this.#pair.note(describeRequest(this.#pair.ours, { call: 'Watch/Watch', body }));
    for (const { side, stream } of this.#received) stream.write(side.resolve(body));
  }

  async #compare(read: (received: Received) => Promise<Message>): Promise<Message> {
    const [theirs, ours] = await Promise.all(this.#received.map(read));
    this.#pair.expectSame(ours, theirs);
    return theirs!;
  }

  answer(): Promise<Message> {
    return this.#compare((received) => received.answer());
  }

  async create(request: Message): Promise<Message> {
    // A watch begins at the state of its member, which this read brings up to date.
    await this.#pair.send({ call: 'KV/Range', body: { key: 'a' }, member: this.#member });
    this.write({ create_request: request });
    const answer = await this.answer();
    if (!answer.canceled) this.ids.add(answer.watch_id as string);
    this.#pair.count(`Watch/Watch: ${answer.cancel_reason || 'ok'}`);
    return answer;
  }

  async cancel(id: string): Promise<void> {
    await this.compareEvents();
    this.write({ cancel_request: { watch_id: id } });
    if (this.ids.delete(id)) await this.answer();
  }

  async compareEvents(): Promise<void> {
    // After a new change, no answer to an earlier progress request can pass for the present one.
    await this.#pair.send({ call: 'KV/Put', body: { key: 'g' }, member: this.#member });
    const events = await this.#compare((received) => received.events());
    this.#pair.count('events', Object.values(events).flat().length);
  }

  close(): void {
    for (const { stream } of this.#received) stream.close();
  }
}
