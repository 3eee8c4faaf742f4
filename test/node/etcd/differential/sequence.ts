/** A seeded sequence of requests and watches. */
import { expect } from 'vitest';
import type { Call, Message } from '../support/client.js';
import { change, type Pair } from './pair.js';
import { Requests } from './requests.js';
import { Watches } from './watches.js';

class Sequence {
  readonly #pair: Pair;
  readonly #requests: Requests;
  readonly #watches: Watches;
  /** The users whom the sequence chooses from, beside the pair's own. */
  readonly #users: readonly string[];

  constructor(pair: Pair, requests: Requests, watches: Watches, users: readonly string[]) {
    this.#pair = pair;
    this.#requests = requests;
    this.#watches = watches;
    this.#users = users;
  }

  async step(): Promise<void> {
    const requests = this.#requests;
    const { random } = requests;
    const kind = random.float();
    const user = this.#users.length > 0 && random.chance(0.7) ? random.pick(this.#users) : this.#pair.user;
    requests.isRestricted = user !== this.#pair.user;
    // Without a login, etcd still serves leases and names the faults of a request. We refuse first.
    const isLoggedIn = user !== 'nobody' && user !== 'stranger';
    if (!isLoggedIn && kind < 0.93) await this.#send(requests.validKeyCall(), user);
    else if (kind < 0.08 && !requests.isRestricted) await this.#useQueue();
    else if (kind < 0.78) await this.#send(requests.keyCall(), user);
    else if (kind < 0.93) await this.#send(requests.leaseCall(), user);
    else if (kind < 0.94) await this.#compact();
    else if (kind < 0.97) await (requests.isRestricted ? this.#watchAs(user!) : this.#watch());
    else if (kind < 0.99) await this.#watches.cancel(random.pick([...this.#watches.ids, '999']));
    else await this.#watches.compareEvents();
  }

  async #send([call, body]: [Call, Message], user: string | undefined): Promise<void> {
    const { random } = this.#requests;
    const member = random.integer(0, 2);
    // A serializable read has a known result only on a member that is up to date.
    if (JSON.stringify(body).includes('serializable'))
      await this.#pair.send({ call: 'KV/Range', body: { key: 'a' }, member });
    await this.#pair.send({ call, body, user, member, isJson: random.chance(0.25) });
  }

  async #useQueue(): Promise<void> {
    const body = { key: 'a/', range_end: 'a0', sort_order: 1, sort_target: 2, limit: 1 };
    const [oldest] = (await this.#pair.send({ call: 'KV/Range', body })).kvs as Record<string, string>[];
    const first = oldest && { key: oldest.key!, creation: Number(oldest.create_revision!.split(' ')[1]) };
    const [call, request] = this.#requests.queueCall(first);
    await this.#pair.send({ call, body: request, member: this.#requests.random.integer(0, 2), isJson: true });
  }

  async #compact(): Promise<void> {
    // Otherwise it would depend on timing which watchers the compaction ends.
    await this.#watches.compareEvents();
    await this.#send(['KV/Compact', this.#requests.compaction()], this.#pair.user);
  }

  async #watchAs(user: string): Promise<void> {
    const watches = new Watches(this.#pair, 0, user);
    const watcher = this.#requests.watcher();
    // For a watch without an end, etcd 3.5.16 checks only the permission for its first key.
    await watches.create(watcher.range_end === '\0' ? { ...watcher, range_end: '\xff\xff\xff' } : watcher);
    watches.close();
  }

  async #watch(): Promise<void> {
    const { random } = this.#requests;
    const watcher = this.#requests.watcher();
    const index = this.#requests.pastChange();
    if (index < this.#pair.compacted) return await this.#watchCompacted({ ...watcher, start_revision: change(index) });
    // At the compacted revision itself, etcd 3.5.16 has lost previous values and some deletions.
    const start = change(index, index === this.#pair.compacted ? 1 : random.integer(0, 1));
    await this.#watches.create(random.chance(0.6) ? { ...watcher, start_revision: start } : watcher);
  }

  /** This has its own stream, on which etcd would answer no more progress requests. */
  async #watchCompacted(watcher: Message): Promise<void> {
    const watches = new Watches(this.#pair, 1);
    if (!(await watches.create(watcher)).canceled) {
      expect(await watches.answer()).toMatchObject({ compact_revision: `change ${this.#pair.compacted}` });
      this.#pair.count('Watch/Watch: compacted');
    }
    watches.close();
  }
}

export async function runSequence(pair: Pair, seed: number, steps: number, users: readonly string[] = []) {
  await pair.reset();
  const watches = await Watches.open(pair, seed);
  const sequence = new Sequence(pair, new Requests(`${seed}`, pair), watches, users);
  try {
    for (let step = 0; step < steps; step++) await sequence.step();
    await watches.compareEvents();
  } finally {
    watches.close();
  }
}
