/**
 * Workload: events of writes. Each script takes the next number, and writes keys whose names have that number and a
 * token of the request. Some scripts are undone, and some run on threads, where attempts conflict.
 *
 * Checked, for each connection of a subscriber: it gets the events of consecutive numbers, each once and in order, and
 * none from before it subscribed; a number has the same token everywhere, so no event is of an undone run; a plain
 * write follows the script that was acknowledged before it; and no event names a key that the user may not read.
 */
import { type RespValue, respRequest, respValue } from '../../../src/shared/protocol/resp-client.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, startWorker, type WorkloadContext } from './worker.js';

const setup = ['CONFIG SET notify-keyspace-events KA', 'ACL SETUSER listener on nopass ~ev/open/* &* +@all'];
const script = `local n = redis.call('incr', 'ev/open/n') local key = 'ev/open/' .. n .. '/' .. ARGV[1]
  redis.call('rpush', key, 1) redis.call('set', 'ev/secret', n) redis.call('lpop', key)`.replaceAll('\n', '');
const endings = { short: '', long: 'for i = 1, 150000 do end', undone: "redis.call('get', ('k'):rep(70000))" };
/** The events that a subscriber receives for each script, in order. */
const cycle = ['incrby', 'rpush', 'lpop', 'del'];
const subscriptionMs = [2_000, 10_000] as const;

interface Subscription {
  /** The highest number acknowledged before the subscription began. */
  readonly after: number;
  readonly plainKeys: Set<string>;
  /** The number of the last script seen, or 0 if none yet. */
  number: number;
  /** The place of the next event in `cycle`. */
  place?: number;
}

export class Events {
  readonly #context: WorkloadContext;
  readonly #tokens = new Map<number, string>();
  #setupSteps = 0;
  #sent = 0;
  #acknowledged = 0;
  readonly counts = { 'events of writes': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    const burst = (client: SimClient, done: () => void) =>
      this.#setupSteps < setup.length ? this.#setUp(client, done) : this.#write(client, done);
    for (let worker = 0; worker < 2; worker++) startWorker(this.#context, burst, 'line', 500, true);
  }

  #setUp(client: SimClient, done: () => void): void {
    const step = this.#setupSteps;
    client.send(setup[step]!, (reply) => {
      if (reply?.includes('OK') && step === this.#setupSteps && ++this.#setupSteps === setup.length)
        for (let subscriber = 0; subscriber < 3; subscriber++) this.#subscribe();
      done();
    });
  }

  #write(client: SimClient, done: () => void): void {
    const { random, counts } = this.#context;
    const kind = random.chance(0.03) ? 'long' : random.chance(0.1) ? 'undone' : 'short';
    const token = `${kind}${++this.#sent}`;
    client.send(`EVAL "${script} ${endings[kind]} return n" 0 ${token}`, (reply) => {
      if (countReply(counts, reply) !== 'acknowledged') return done();
      const number = Number(reply!.slice('(integer) '.length));
      this.#checkToken(number, token);
      this.#acknowledged = Math.max(this.#acknowledged, number);
      client.send(`SET ev/open/${number}/plain 1 PX 300`, done);
    });
  }

  #checkToken(number: number, token: string): void {
    const known = this.#tokens.get(number) ?? token;
    if (known !== token || token.startsWith('undone'))
      throw new Violation('events', `the number ${number} belongs to ${known}, and was seen with ${token}`);
    this.#tokens.set(number, token);
  }

  #subscribe(): void {
    const { stage, random, over } = this.#context;
    if (over) return;
    const socket = stage.cluster.dial(random.pick(stage.nodes));
    const subscription: Subscription = { after: this.#acknowledged, plainKeys: new Set(), number: 0 };
    const received = (value: RespValue): void => {
      if (value === 'OK') socket.write(Buffer.from(respRequest(['PSUBSCRIBE', '__keyspace@0__:ev/*'])));
      else if (Array.isArray(value) && value[0] === 'pmessage') this.#checkEvent(subscription, value[2], value[3]);
    };
    let text = '';
    const data = (bytes: Uint8Array): void => {
      text += Buffer.from(bytes).toString('latin1');
      for (let found = respValue(text); found; found = respValue(text)) {
        text = text.slice(found.end);
        received(found.value);
      }
    };
    socket.on({ data, end: () => socket.destroy(), drain() {}, close() {} });
    socket.write(Buffer.from(respRequest(['AUTH', 'listener', 'any'])));
    stage.cluster.clients.timers.after(random.between(...subscriptionMs), () => {
      socket.destroy();
      this.#subscribe();
    });
  }

  #checkEvent(subscription: Subscription, channel: string, event: string): void {
    const { after, plainKeys, number: last, place = cycle.indexOf(event) } = subscription;
    const check = (holds: boolean, problem: string): void => {
      if (!holds) throw new Violation('events', `${event} on ${channel}, after the number ${last}, ${problem}`);
    };
    const [, area, text, token] = channel.split('/');
    const number = Number(text);
    check(area === 'open', 'names a key that the user may not read');
    this.counts['events of writes']++;
    if (token === 'plain') {
      check(!plainKeys.has(event + text) && !plainKeys.has(`expired${text}`), 'is repeated, or late');
      check(last === 0 || (number <= last && place === 0), 'is early');
      plainKeys.add(event + text);
      return;
    }
    check(event === cycle[place], `comes in place of ${cycle[place]}`);
    subscription.place = (place + 1) % cycle.length;
    if (token === undefined) return;
    check(number > after, 'is older than the subscription');
    check(last === 0 || number === last + Number(event === 'rpush'), 'is out of order');
    this.#checkToken(number, token);
    subscription.number = number;
  }
}
