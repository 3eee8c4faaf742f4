/**
 * Workload for runs with tiny thresholds, beside the others, whose requests are large there too.
 *
 * A script renames a large string back and forth, and each reader must find all of it under one of its two names.
 *
 * Another script counts keys while they expire, and stores the number. That number must be true at the commit: no
 * reader finds fewer keys before it, or more after it. A third one does the same for the keys that match a pattern,
 * while they are created.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, refusal, startWorker, textOf, type WorkloadContext } from './worker.js';

const names = ['large-a', 'large-b'];
const text = Array.from({ length: 150 }, (_, n) => n).join('.');
const rename = `for i, key in ipairs(KEYS) do
  if redis.call('exists', key) == 1 then return redis.call('rename', key, KEYS[3 - i]) end
end
return redis.call('set', KEYS[1], ARGV[1])`;

/** One of these keys expires every `stepMs`. */
const expiringKeys = 30;
const stepMs = 20;
const create = `for i = 2, #KEYS do redis.call('set', KEYS[i], 1, 'px', ${stepMs} * i) end`;
/** Takes so long that it runs on a thread, and that a key expires meanwhile. */
const count = `local n = redis.call('exists', unpack(KEYS, 2))
for _ = 1, 8 do string.rep('x', 5e6) end
redis.call('set', KEYS[1], n, 'px', 60000)`;
const countMatches = count.replace(/=.*/, "= #redis.call('keys', ARGV[1])");
const readings = 40;
const maxCreated = 12;

const call = (script: string, keys: readonly string[]): string =>
  `EVAL ${script.replaceAll(' ', '\t')} ${keys.length} ${keys.join(' ')}`;
const valuesIn = (reply: string) => (JSON.parse(reply) as string[]).map(textOf);

export class Large {
  /** The keys that may have pages. */
  readonly keys = names;
  readonly #context: WorkloadContext;
  #isWritten = false;
  #generation = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    startWorker(this.#context, (client, done) => this.#rename(client, done), 'resp', 2 * this.#context.restMs);
    startWorker(this.#context, (client, done) => this.#expire(client, done), 'resp', 5_000);
    startWorker(this.#context, (client, done) => this.#list(client, done), 'resp', 5_000);
  }

  /** Sends a command. Calls `use` with the reply if it is acknowledged, and otherwise `done`. */
  #send(client: SimClient, line: string, done: () => void, use: (reply: string) => void): void {
    client.send(line, (reply) => {
      const outcome = countReply(this.#context.counts, reply);
      if (outcome === 'refused' && !refusal.test(reply!)) throw new Violation('replies', `${line}: ${reply}`);
      if (outcome === 'acknowledged') use(reply!);
      else done();
    });
  }

  #rename(client: SimClient, done: () => void): void {
    const wasWritten = this.#isWritten;
    this.#send(client, `MGET ${names.join(' ')}`, done, (reply) => {
      const found = valuesIn(reply).filter((value) => value !== null);
      if (found.length === 0 ? wasWritten : found.length > 1 || found[0] !== text)
        throw new Violation('large values', `a string that is only renamed reads ${reply}`);
      this.#send(client, `${call(rename, names)} ${text}`, done, () => {
        this.#isWritten = true;
        done();
      });
    });
  }

  #expire(client: SimClient, done: () => void): void {
    const prefix = `expiring-${++this.#generation}`;
    const keys = [`${prefix}-count`, ...Array.from({ length: expiringKeys }, (_, n) => `${prefix}-${n}`)];
    this.#send(client, call(create, keys), done, () => {
      const { stage, random } = this.#context;
      const ignore = (): void => {};
      this.#send(client, call(count, keys), ignore, ignore);
      const reader = stage.cluster.client(random.pick(stage.nodes.filter(({ store }) => store !== 'js')), 'resp');
      this.#read(reader, keys, readings, expiringKeys, () => {
        reader.close();
        done();
      });
    });
  }

  #list(client: SimClient, done: () => void): void {
    const { stage, random } = this.#context;
    const name = `listed-${++this.#generation}`;
    const creator = stage.cluster.client(random.pick(stage.nodes.filter(({ store }) => store !== 'js')), 'resp');
    const ignore = (): void => {};
    this.#send(client, `${call(countMatches, [name])} ${name}-*-match`, ignore, ignore);
    this.#create(creator, name, 0, () => {
      creator.close();
      done();
    });
  }

  /** Creates matching keys until the count appears. `created` is their number at the last read without it. */
  #create(creator: SimClient, name: string, created: number, done: () => void): void {
    const next = (): void => this.#create(creator, name, created + 1, done);
    this.#send(creator, `MSET ${name}-${created}-match 1 ${name}-other ${created}`, done, () =>
      this.#send(creator, `GET ${name}`, done, (reply) => {
        const counted = textOf(reply);
        if (counted !== null && Number(counted) !== created && Number(counted) !== created + 1)
          throw new Violation('listings', `${name} is ${counted}, with ${created} matching keys before it`);
        if (counted !== null || created === maxCreated) done();
        else this.#context.stage.cluster.clients.timers.after(stepMs, next);
      }),
    );
  }

  /** Reads until the count appears, then checks it. `fewest` is the number of keys at the last read without it. */
  #read(reader: SimClient, keys: readonly string[], times: number, fewest: number, done: () => void): void {
    this.#send(reader, `MGET ${keys.join(' ')}`, done, (reply) => {
      const [counted, ...values] = valuesIn(reply);
      const left = values.filter((value) => value !== null).length;
      if (counted !== null && (Number(counted) > fewest || Number(counted) < left))
        throw new Violation('expiry', `${keys[0]} is ${counted}, with ${fewest} keys before it and ${left} after it`);
      if (counted !== null || times === 0) done();
      else
        this.#context.stage.cluster.clients.timers.after(stepMs / 2, () =>
          this.#read(reader, keys, times - 1, left, done),
        );
    });
  }
}
