/** A cache on three nodes: its hit rate beside Redis' `allkeys-lru`, and what evicting costs a SET. */
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../src/client/client.js';
import { Failure, type RespValue, respRequest, respValue } from '../../../src/protocol/resp-client.js';
import { SeededRandom } from '../../../src/sim/random.js';
import { logicalSize } from '../../../src/store/store.js';
import { outputOf, redisCli } from '../programs.js';
import { medianRateText } from '../text.js';
import { administer, measureAlternately, type Scenario } from './scenario.js';

const MIB = 1024 ** 2;
const keys = 200_000;
const zipfExponent = 0.99;
const value = 'v'.repeat(100);
const batch = 200;

/** A connection that sends one pipeline at a time. */
function pipelineTo(at: Address) {
  const socket = connect(at).setNoDelay().setEncoding('latin1');
  const chunks = socket[Symbol.asyncIterator]();
  const send = async (commands: readonly string[][]): Promise<RespValue[]> => {
    socket.write(commands.map(respRequest).join(''));
    const replies: RespValue[] = [];
    for (let [text, from] = ['', 0]; replies.length < commands.length; ) {
      const reply = respValue(text, from);
      if (reply?.value instanceof Failure) throw new Error(reply.value.text);
      if (reply) replies.push(reply.value);
      else text += (await chunks.next()).value.toString();
      from = reply?.end ?? from;
    }
    return replies;
  };
  return { send, close: () => socket.destroy() };
}

/** Draws a Zipf-distributed rank by inverting the continuous distribution. */
export function zipf(random: SeededRandom, count = keys): number {
  const power = 1 - zipfExponent;
  return Math.floor((1 + random.float() * ((count + 1) ** power - 1)) ** (1 / power));
}

/** Hashes the rank into the key, so that key order is independent of popularity. */
const keyOf = (n: number): string => `key:${(Math.imul(n, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0')}`;

/** Reads keys, and sets those that are missing. Returns the hits of the second half, without the scans. */
async function hitRate(servers: readonly Address[], reads: number, scanShare: number): Promise<string> {
  const random = new SeededRandom('caches');
  const pipelines = servers.map(pipelineTo);
  let [hits, counted, scanned] = [0, 0, keys];
  for (let done = 0; done < reads; done += batch) {
    const { send } = pipelines[(done / batch) % pipelines.length]!;
    const isScan = random.float() < scanShare;
    const names = Array.from({ length: batch }, () => keyOf(isScan ? ++scanned : zipf(random)));
    const values = await send(names.map((name) => ['GET', name]));
    const missing = names.filter((_, at) => values[at] === null);
    await send(missing.map((name) => ['SET', name, value]));
    // Redis' clock for LRU counts seconds, so its keys have to live for several.
    await sleep(10);
    if (!isScan && done >= reads / 2) [hits, counted] = [hits + batch - missing.length, counted + batch];
  }
  for (const { close } of pipelines) close();
  return `${((100 * hits) / counted).toFixed(1)} % with ${Number(redisCli(servers[0]!, 'DBSIZE')).toLocaleString('en')} keys`;
}

/** Leaves a tenth of the keys on a server, and returns the memory that it uses for them. */
async function fill(at: Address): Promise<number> {
  const { send, close } = pipelineTo(at);
  await send([['FLUSHALL']]);
  for (let n = 0; n < keys / 10; n += batch)
    await send(Array.from({ length: batch }, (_, i) => ['SET', keyOf(keys - n - i), value]));
  const [info] = await send([['INFO', 'memory']]);
  close();
  return Number(/used_memory:(\d+)/.exec(String(info))![1]);
}

function setRate({ host, port }: Address, pipeline: number, n: number): number {
  const options = { h: host, p: port, t: 'SET', c: 50, d: value.length, r: 1e9, P: pipeline, n: Math.round(n) };
  const args = Object.entries(options).flatMap(([name, one]) => [`-${name}`, String(one)]);
  const output = outputOf('redis-benchmark', [...args, '--csv']);
  const rate = /^"SET","([\d.]+)"/m.exec(output);
  if (!rate) throw new Error(`redis-benchmark has failed: ${output}`);
  return Number(rate[1]);
}

export const caches: Scenario = {
  name: 'caches',
  title: 'A cache',
  programs: ['redis-server'],
  async measure(fleet, { rounds, seconds }) {
    const redis = (await fleet.get('redisMemory')).service.targets[0]!;
    const [leader, ...followers] = (await fleet.get('three')).service.targets as [Address, ...Address[]];
    const limit = (bytes: number) => administer(leader, { request: 'limit', bytes: Math.round(bytes) });
    await administer(leader, { request: 'cache', evicts: true });
    await fill(leader);
    await limit((keys / 10) * logicalSize(keyOf(0).length, value.length));
    redisCli(redis, `CONFIG SET maxmemory-policy allkeys-lru maxmemory ${await fill(redis)}`);
    const hitRates = [['hit rate', 'Distributed', 'Redis, allkeys-lru']];
    for (const [title, scanShare] of [
      ['Zipf 0.99', 0],
      ['the same, and 30 % scans', 0.3],
    ] as const) {
      const rates = [followers, [redis]].map((servers) => hitRate(servers, seconds * 200_000, scanShare));
      hitRates.push([title, ...(await Promise.all(rates))]);
    }
    const states = [
      { title: 'empty', bytes: 1024 * MIB },
      { title: 'full', bytes: 32 * MIB },
    ];
    const [empty, full] = await measureAlternately(states, rounds, async ({ bytes }) => {
      redisCli(leader, 'FLUSHALL');
      await limit(bytes);
      setRate(leader, 32, 200_000);
      return { '-P 1': setRate(leader, 1, seconds * 20_000), '-P 32': setRate(leader, 32, seconds * 150_000) };
    });
    const row = (of: '-P 1' | '-P 32') => [
      of,
      medianRateText(empty!, of),
      medianRateText(full!, of),
      (full![of] / empty![of]).toFixed(2),
    ];
    return [hitRates, [['SET of new keys, 50 clients', 'below the limit', 'full', 'ratio'], row('-P 1'), row('-P 32')]];
  },
};
