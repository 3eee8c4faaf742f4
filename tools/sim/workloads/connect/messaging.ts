/**
 * Workload: the waiting calls of `connect`. It checks that:
 *
 * - `blpop` and `blmove` deliver no element twice, and lose none unless a rejection says so;
 * - each entry of a stream has its effect exactly once, although `consume` may deliver it several times;
 * - a subscriber gets no message twice from one node, and misses none without a later `reset`;
 * - no message overtakes an earlier write of its client, or an earlier message through the same node.
 */

import type { Core } from '../../../../src/client/core/core.js';
import type { Db } from '../../../../src/client/db/db.js';
import { Violation } from '../../check/violation.js';
import type { Plan } from '../../plan.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, requireDistinct, tolerate } from './db-clients.js';
import { Publisher } from './publisher.js';

const [waiting, moved, stream, effects] = [
  'waiting-list',
  'moved-list',
  'consumed-stream',
  'consumed-effects',
] as const;
const [group, channel] = ['workers', 'numbers'];

/** Returns a function that names the node on which the client has last subscribed. */
function watchSubscriberNode(db: Db): () => string {
  const { core } = Reflect.get(db, 'scope') as { readonly core: Core };
  const openWire = core.openWire.bind(core);
  let host = '';
  core.openWire = (address) => {
    host = address.host;
    return openWire(address);
  };
  return () => host;
}

export class Messaging {
  readonly counts = {
    'elements of blpop': 0,
    'elements of blmove': 0,
    'entries consumed': 0,
    'entries delivered again': 0,
    'entries handled twice': 0,
    'messages received': 0,
    'subscription resets': 0,
  };
  readonly keys = [waiting, moved, stream, effects];
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  readonly #deliveredIds = new Set<string>();
  #padding = '';
  #isStalled = false;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'messaging');
  }

  /**
   * Tiny thresholds leave out the padding and the consumers. There the writes of all workloads are long requests, whose
   * queue can take most of the time for settling, and a worker has to pass through it twice for each entry.
   */
  start({ options: { thresholds }, isSecure }: Plan): void {
    const context = this.#context;
    // A padded value is too long for a session to keep in a reply.
    this.#padding = thresholds ? '' : ' '.repeat(1_100);
    context.active++;
    // The user of a secure run may not publish.
    const all = Promise.all([this.#pops(), !thresholds && this.#consumers(), !isSecure && this.#subscription()]);
    all.then(() => context.active--, context.stage.fail);
  }

  /** Sends numbered values until the run is over. Resolves with those that were acknowledged. */
  #produce(send: (db: Db, value: string) => Promise<unknown>): Promise<string[]> {
    return this.#clients.withDb(async (db) => {
      const acknowledged: string[] = [];
      for (let n = 0; !this.#context.over; await this.#clients.sleep()) {
        const value = `${n++}${this.#clients.random.chance(0.3) ? this.#padding : ''}`;
        await send(db, value).then(() => acknowledged.push(value), tolerate);
      }
      return acknowledged;
    });
  }

  async #pops(): Promise<void> {
    const pairOf = (value: string) => [value, `after ${value.trim()}`];
    const mayBeRemoved = new Set<string>();
    const take = (call: (db: Db, options: { timeoutMs: number }) => Promise<string>) =>
      this.#clients.withDb(async (db) => {
        const taken: string[] = [];
        const loop = async () => {
          while (!this.#context.over)
            await call(db, { timeoutMs: this.#clients.random.pick([5, 50, 1_000, 1_000]) }).then(
              (element) => taken.push(element),
              (error) => {
                if (Buffer.isBuffer(error.cause)) mayBeRemoved.add(String(error.cause));
                return tolerate(error) ?? this.#clients.sleep();
              },
            );
        };
        await Promise.all([loop(), loop()]);
        return taken;
      });
    const [pushed, popped, movedByCalls] = await Promise.all([
      // Elements come in pairs, so that a client's waiters share commits.
      this.#produce((db, value) => db.rpush(waiting, pairOf(value))).then((values) => values.flatMap(pairOf)),
      take((db, options) => db.blpop([`${waiting}-empty`, waiting], options).then(({ value }) => value)),
      take((db, options) => db.blmove(waiting, moved, 'left', 'right', options)),
    ]);
    const read = (db: Db) => db.transaction((tx) => Promise.all([tx.lrange(waiting), tx.lrange(moved)]));
    const [left, arrived] = await this.#clients.withDb(read, noTimeout);
    requireDistinct('blocking pops', 'the element', [...popped, ...left, ...arrived]);
    requireDistinct('blocking pops', 'the moved element', movedByCalls);
    const accounted = new Set([...popped, ...left, ...arrived, ...mayBeRemoved]);
    const lost = pushed.find((one) => !accounted.has(one)) ?? movedByCalls.find((one) => !arrived.includes(one));
    if (lost !== undefined) throw new Violation('blocking pops', `the element ${lost.trim()} is lost`);
    this.counts['elements of blpop'] = popped.length;
    this.counts['elements of blmove'] = movedByCalls.length;
  }

  async #consumers(): Promise<void> {
    const stop = new AbortController();
    const workers = [undefined, 'named'].map((name) =>
      this.#clients.withDb((db) => this.#consume(db, name, stop.signal)),
    );
    for (const worker of workers) worker.catch(this.#context.stage.fail);
    const added = await this.#produce((db, value) => db.xadd(stream, { value }));
    const check = (db: Db) =>
      this.#clients.settle('consume', async () => {
        const done = await db.lrange(effects);
        requireDistinct('consume', 'the effect of the entry', done);
        this.counts['entries consumed'] = done.length;
        const missing = added.find((value) => !done.includes(value.trim()));
        return missing && `the entry ${missing.trim()} has had no effect`;
      });
    await this.#clients.withDb(check, noTimeout);
    stop.abort();
    await Promise.all(workers);
  }

  async #consume(db: Db, consumer: string | undefined, signal: AbortSignal): Promise<void> {
    const process = async (): Promise<void> => {
      for await (const { id, fields } of db.consume(stream, { group, consumer, claimAfterMs: 1_000, signal })) {
        if (this.#deliveredIds.has(id)) this.counts['entries delivered again']++;
        this.#deliveredIds.add(id);
        if (!this.#context.over && !this.#isStalled) {
          // A handler that fails leaves its entry pending.
          if (this.#clients.random.chance(0.5)) continue;
          await this.#stall();
        }
        const isFirst = await db.transaction(async (tx) => {
          if ((await tx.xack(stream, group, [id])) === 0) return false;
          await tx.rpush(effects, [fields.value!.trim()]);
          return true;
        });
        if (!isFirst) this.counts['entries handled twice']++;
      }
    };
    for (; !signal.aborted; await this.#clients.sleep()) await process().catch(tolerate);
  }

  /** A worker that stalls has its entry claimed by the other, which neither fails nor stalls meanwhile. */
  async #stall(): Promise<void> {
    this.#isStalled = true;
    await this.#clients.sleep(3_000);
    this.#isStalled = false;
  }

  #subscription(): Promise<void> {
    return this.#clients.withDb(async (db) => {
      const publisher = new Publisher(this.#context.stage.cluster, this.#clients.nodes(), channel, tolerate);
      const currentNode = watchSubscriberNode(db);
      const deliveries: string[] = [];
      let sinceReset: string[] = [];
      const stretches = [sinceReset];
      let resetAt = Number.NEGATIVE_INFINITY;
      const listen = async (events: Awaited<ReturnType<Db['subscribe']>>): Promise<void> => {
        for await (const event of events) {
          this.counts[event.type === 'reset' ? 'subscription resets' : 'messages received']++;
          if (event.type === 'reset') {
            resetAt = this.#context.stage.world.now;
            sinceReset = [];
            stretches.push(sinceReset);
          } else {
            publisher.checkNotEarly(event.value);
            sinceReset.push(event.value);
            deliveries.push(`${event.value.trim()} from ${currentNode()}`);
          }
        }
      };
      listen(await db.subscribe([channel], noTimeout)).catch(this.#context.stage.fail);
      for (; !this.#context.over; await this.#clients.sleep(this.#clients.random.between(0, 3 * this.#context.restMs)))
        await publisher.burst(this.#padding);
      await publisher.close();
      await this.#clients.settle('subscribe', () => {
        const received = new Set(stretches.flat());
        const missed = [...publisher.acknowledged].find(([value, since]) => since > resetAt && !received.has(value));
        return missed && `the message ${missed[0].trim()} was missed without a reset`;
      });
      // Each node delivers a message once. A subscriber that moves may meet it again, but only after a reset.
      for (const list of [deliveries, ...stretches]) requireDistinct('subscribe', 'the message', list);
      for (const stretch of stretches) publisher.checkOrder(stretch);
    });
  }
}
