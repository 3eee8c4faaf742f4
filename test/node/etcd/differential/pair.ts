/** Sends each request to etcd and to our nodes, and fails if the replies differ. */
import { expect } from 'vitest';
import type { Message } from '../support/client.js';
import { startEtcd, startSteadyMembers } from '../support/members.js';
import { describeRequest, type Request, Side, type Variable } from './side.js';

export const revisionOf = (reply: Message): bigint => BigInt((reply.header as { revision?: string })?.revision ?? 0);

/** The revision of a change, or one near it. */
export const change =
  (index: number, offset = 0): Variable =>
  (side) =>
    `${side.changes[index]! + BigInt(offset)}`;

export const everyKey = { key: '\0', range_end: '\0' };

export class Pair {
  readonly etcd: Side;
  readonly ours: Side;
  /** The user of requests that name none. */
  user: string | undefined;
  /** The index of the change up to which the sides are compacted. */
  compacted = 0;
  /** How often each call has had each outcome, so that a test can see that it has reached them. */
  readonly outcomes = new Map<string, number>();
  #recent: string[] = [];

  private constructor(etcd: Side, ours: Side) {
    this.etcd = etcd;
    this.ours = ours;
  }

  static async start(): Promise<Pair> {
    const [etcd, ours] = await Promise.all([startEtcd(1), startSteadyMembers()]);
    return new Pair(new Side(etcd), new Side(ours));
  }

  get lastChange(): number {
    return this.etcd.changes.length - 1;
  }

  both<T>(work: (side: Side) => Promise<T> | T): Promise<[T, T]> {
    return Promise.all([work(this.etcd), work(this.ours)]);
  }

  /** Removes all keys and leases, and compacts. Change 0 is then a put of the key `a`. */
  async reset(): Promise<void> {
    await this.both(async (side) => {
      const send = async (call: Request['call'], body: Message): Promise<Message> => {
        const reply = await side.send({ call, body, user: this.user });
        expect(reply.failure, call).toBeUndefined();
        return reply;
      };
      for (const lease of (await send('Lease/LeaseLeases', {})).leases as Message[])
        await send('Lease/LeaseRevoke', lease);
      await send('KV/DeleteRange', everyKey);
      side.changes = [revisionOf(await send('KV/Put', { key: 'a' }))];
      side.leases = [];
      await send('KV/Compact', { revision: change(0), physical: true });
    });
    this.compacted = 0;
    this.#recent = [];
  }

  /** Returns etcd's reply, normalized. */
  async send(given: Request): Promise<Message> {
    const request = { user: this.user, ...given };
    this.note(describeRequest(this.ours, request));
    const [theirs, ours] = await this.both((side) => side.send(request));
    const isChange = revisionOf(theirs) > this.etcd.changes.at(-1)!;
    const isNewId = request.call === 'Lease/LeaseGrant' && !request.body.ID && !theirs.failure;
    for (const [side, reply] of [[this.etcd, theirs] as const, [this.ours, ours] as const]) {
      if (isChange && revisionOf(reply) > side.changes.at(-1)!) side.changes.push(revisionOf(reply));
      if (isNewId) side.leases.push(reply.ID as string);
    }
    const expected = this.etcd.normalize(theirs);
    this.expectSame(this.ours.normalize(ours), expected);
    if (request.call === 'KV/Compact' && !theirs.failure)
      this.compacted = this.etcd.changes.indexOf(BigInt(this.etcd.resolve(request.body).revision as string));
    const failure = theirs.failure as { details?: string; message?: string } | undefined;
    this.count(`${request.call}: ${failure?.details ?? failure?.message ?? 'ok'}`);
    return expected;
  }

  count(outcome: string, times = 1): void {
    if (times > 0) this.outcomes.set(outcome, (this.outcomes.get(outcome) ?? 0) + times);
  }

  /** Remembers a step for the message of a failure. */
  note(step: string): void {
    this.#recent = [...this.#recent.slice(-2), step];
  }

  expectSame(ours: unknown, theirs: unknown): void {
    expect(ours, `the last steps were\n${this.#recent.join('\n')}\n`).toEqual(theirs);
  }

  async stop(): Promise<void> {
    await this.both((side) => side.stop());
  }
}
