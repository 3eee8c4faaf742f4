/**
 * Workload: the same names in several databases, among them the stored keys of others. Databases 0 and 1 keep their
 * keys. 2 and 3 are flushed and swapped, so they share one tag. An upgraded cluster gets its databases on the way.
 *
 * Checked: every value and listed key has the tag of its database; a key in 0 or 1 that was written stays; and no
 * reader sees a part of a flush or a swap.
 */
import { encodeRequest } from '../../../src/shared/protocol/cluster.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, outcomeOf, startWorker, textOf, type WorkloadContext } from './worker.js';

const mark = '\\udcff'.repeat(7);
const names = ['db/k', `"${mark}\\u0001db/k"`, `"${mark}"`];
/** The keys per MSET: more than a round may write under most tiny thresholds. */
const groupKeys = 12;

const tagOf = (database: number): string => `tag${Math.min(database, 2)}`;

export class Databases {
  readonly #context: WorkloadContext;
  readonly #durableKeys = new Set<string>();
  #areEnabled = false;
  readonly counts = { 'flushed databases': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    for (let worker = 0; worker < 2; worker++)
      startWorker(this.#context, (client, done) => this.#select(client, done), 'line', 400, true);
  }

  #select(client: SimClient, done: () => void): void {
    const database = this.#context.random.integer(this.#areEnabled ? 0 : 1, 3);
    const wereEnabled = this.#areEnabled;
    client.send(`SELECT ${database}`, (reply) => {
      const isRefused = reply?.includes('out of range');
      if (isRefused && wereEnabled) throw new Violation('databases', `SELECT ${database} was answered ${reply}`);
      this.#areEnabled ||= reply === 'OK';
      if (reply === 'OK') this.#use(client, database, done);
      else if (isRefused) this.#enable(done);
      else done();
    });
  }

  #enable(done: () => void): void {
    const { stage, random } = this.#context;
    const client = stage.cluster.client([...stage.leaders][0] ?? random.pick(stage.nodes));
    client.send(encodeRequest({ request: 'databases' }).trimEnd(), () => {
      client.close();
      done();
    });
  }

  #use(client: SimClient, database: number, done: () => void): void {
    const { random, counts } = this.#context;
    const [tag, name] = [tagOf(database), random.pick(names)];
    const fail = (line: string, reply: string | undefined): never => {
      throw new Violation('databases', `${line} in database ${database} gave ${reply?.slice(0, 200)}`);
    };
    const isKept = this.#durableKeys.has(`${database}${name}`);
    client.send(random.pick([`GET ${name}`, `GETEX ${name}`]), (reply) => {
      const text = textOf(reply);
      if (text !== undefined && text !== tag && (text !== null || isKept)) fail(`a read of ${name}`, reply);
    });
    client.send(`${random.pick(['SET', 'GETSET'])} ${name} ${tag}`, (reply) => {
      if (countReply(counts, reply) === 'acknowledged' && database < 2) this.#durableKeys.add(`${database}${name}`);
    });
    const change = this.#change(database);
    client.send(change, (reply) => {
      if (countReply(counts, reply) === 'acknowledged' && change === 'FLUSHDB') this.counts['flushed databases']++;
    });
    const listing = database === 0 ? 'KEYS "\\udcff"' : 'KEYS';
    client.send(listing, (reply) => {
      const tags = outcomeOf(reply) === 'acknowledged' ? (reply!.match(/tag\d/g) ?? []) : [];
      if (tags.length % groupKeys !== 0 || tags.some((other) => other !== tag)) fail(listing, reply);
      done();
    });
  }

  #change(database: number): string {
    const { random } = this.#context;
    if (database >= 2 && random.chance(0.5)) return random.pick(['FLUSHDB', 'SWAPDB 2 3', `MOVE db/k ${5 - database}`]);
    return `MSET ${Array.from({ length: groupKeys }, (_, n) => `db/${tagOf(database)}/${n} 1`).join(' ')}`;
  }
}
