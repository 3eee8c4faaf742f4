/** Orders that pass through a transaction, an outbox, `consume`, a list and `blpop`. No call may fail. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { hangMs, until } from '../../support/cluster.js';

export class ShopLoad {
  readonly #delivered: string[] = [];
  readonly #ordered: string[] = [];
  readonly #db: Db;
  readonly #name: string;
  readonly #stopping = new AbortController();
  readonly #workers: Promise<PromiseSettledResult<void>[]>;

  constructor(db: Db, name: string) {
    this.#db = db;
    this.#name = name;
    this.#workers = Promise.allSettled([this.#ship(), this.#ship(), this.#deliver(), this.#deliver()]);
  }

  /** Counts that grow as long as the load makes progress. */
  get counts(): number[] {
    return [this.#delivered.length];
  }

  async step(): Promise<void> {
    const [name, order] = [this.#name, `${this.#ordered.length}`];
    await this.#db.transaction(async (tx) => {
      const sold = Number((await tx.hget('shop/sold', name)) ?? 0);
      await Promise.all([tx.hset('shop/sold', { [name]: `${sold + 1}` }), tx.xadd(`${name}/outbox`, { order })]);
    });
    this.#ordered.push(order);
    // The pause lets the workers keep up.
    await sleep(50);
  }

  async #ship(): Promise<void> {
    const [key, { signal }] = [`${this.#name}/outbox`, this.#stopping];
    for await (const { id, fields } of this.#db.consume(key, { group: 'g', claimAfterMs: 5_000, signal }))
      await this.#db.transaction(async (tx) => {
        if (await tx.xack(key, 'g', [id])) await tx.rpush(`${this.#name}/shipped`, [fields.order!]);
      });
  }

  async #deliver(): Promise<void> {
    for (;;) this.#delivered.push(await this.#db.blpop(`${this.#name}/shipped`, { signal: this.#stopping.signal }));
  }

  async stopAndVerify(): Promise<void> {
    await until('all orders are delivered', hangMs, () => this.#delivered.length >= this.#ordered.length);
    this.#stopping.abort();
    for (const result of await this.#workers) expect(result).toMatchObject({ reason: { code: 'cancelled' } });
    expect(this.#delivered.toSorted()).toEqual(this.#ordered.toSorted());
    expect(await this.#db.hget('shop/sold', this.#name)).toBe(`${this.#ordered.length}`);
    expect(await this.#db.llen(`${this.#name}/shipped`)).toBe(0);
  }
}
