/** Random mixed pipelines, split at any byte, against the same commands sent one at a time to another cluster. */
import { expect, it } from 'vitest';
import type { Protocol } from '../../../src/testing/sim/client.js';
import { SeededRandom } from '../../../src/testing/sim/random.js';
import { RawClient } from '../../node/server/clients/raw-client.js';
import { change } from '../../support/sim-clusters.js';
import { Queues } from '../commands/collections/queues.js';
import { Wire } from './wire.js';

/** In the templates below, each of these placeholders stands for one of its words. */
const placeholders: Readonly<Record<string, readonly string[]>> = {
  key: ['a:1', 'a:1', 'a:2', 'a:2', 'a:3', 'a:h', 'read:1', 'write:1', 'other'],
  value: ['1', '1', '-7', '01', 'text', '9223372036854775807', '-9223372036854775808', 'caf\xc3\xa9\xff\x01'],
  ttl: ['5000000', '5000000', '7000000', '0', '-1', 'soon', '10000000000001'],
  condition: ['NX', 'xx'],
  channel: ['news', 'news', 'private', '+switch-master'],
};
const writes = [
  ...['SET <key> <value>', 'set <key> <value> <condition>', 'SET <key> <value> PX <ttl>', 'SET <key> <value> KEEPTTL'],
  ...['SET <key> <value> IFEQ <value> EX <ttl>', 'DEL <key>', 'DEL <key> <key>', 'DELEX <key>', 'PERSIST <key>'],
  ...['DELEX <key> IFEQ <value>', 'INCR <key>', 'INCR <key> <value>', 'PEXPIRE <key> <ttl>'],
  'EXPIRE <key> <ttl> <condition>',
];
const reads = ['GET <key>', 'GET <key>', 'MGET <key> <key>', 'EXISTS <key> <key>', 'PTTL <key>'];
const hosted = [
  ...['HSET a:h f <value>', 'HSET <key> f <value>', 'HGET a:h f', 'HGETALL <key>', 'STRLEN <key>', 'ZINCRBY a:z 1.5 m'],
  ...['PUBLISH <channel> <value>', 'PUBLISH news <value>', 'SPUBLISH <channel> <value>'],
  "EVAL redis.call('publish','news','script') 0",
];
const unusual = [
  ...['GET', 'GET <key> x', 'SET <key> 1 GET', 'SET <key> 1 NX NX', 'DELEX <key> IFNE 1', 'PEXPIRE <key> <ttl> NX XX'],
  ...['INCR <key> 2 PX <ttl>', 'CAS <key> 1 2', 'PING', 'NOSUCH', 'PUBLISH news', 'BLPOP a:none 0.01'],
  ...[`EVALSHA ${'0'.repeat(40)} 0`, `GET a:${'k'.repeat(65_536)}`, `INCR ${'\xff'.repeat(8)}`],
  "EVAL return(redis.call('publish','news','counted')) 0",
];

function pipelineOf(random: SeededRandom, protocol: Protocol): string[] {
  const command = () =>
    random
      .pick(random.chance(0.07) ? unusual : random.pick([writes, writes, reads, hosted, hosted]))
      .replace(/<(\w+)>/g, (_, name) => random.pick(placeholders[name]!));
  let sequence = 0;
  return Array.from({ length: 250 }, () => {
    if (random.chance(0.8)) return [command()];
    // FROM would free replies, whose sizes differ between the two paths. A full store lets a write use that space.
    if (protocol === 'line') return [`SEQ ${++sequence} ${command()}`];
    return ['MULTI', ...Array.from({ length: random.integer(1, 4) }, command), 'EXEC'];
  }).flat();
}

interface Setting {
  readonly admin: readonly string[];
  /** The memory limit after the commands of `admin`. */
  readonly limitBytes?: number;
  readonly client: (protocol: Protocol) => readonly string[];
  /** Some reply or message shows that the setting has had its effect. */
  readonly shows: RegExp;
}

const settings = {
  'default settings': { admin: [], client: () => [], shows: /wrong-?type/i },
  'another database and encoding': {
    admin: [],
    client: (protocol) => ['SELECT 3', protocol === 'line' ? 'REPLIES RAW' : 'HELLO 3'],
    shows: /\xff/,
  },
  'few permissions': {
    admin: ['ACL SETUSER ann on nopass ~a:* %R~read:* %W~write:* &news* +@all -@admin'],
    client: () => ['AUTH ann x'],
    shows: /NOPERM|denied/,
  },
  'keyspace events': { admin: ['CONFIG SET notify-keyspace-events KA'], client: () => [], shows: /__keyspace@0/ },
  'a full store': {
    admin: ['MSET a:1 1 a:2 text a:3 5', 'HSET a:h f 1', 'SETRANGE ballast 200000 v'],
    limitBytes: 100_000,
    client: () => [],
    shows: /OOM|out-of-memory/,
  },
} satisfies Record<string, Setting>;

async function observe(protocol: Protocol, setting: Setting, send: (wire: Wire) => Promise<string[]>) {
  const cluster = await Queues.start('random pipelines');
  const [admin, wire] = [new RawClient(cluster, 2), new Wire(cluster, protocol)];
  expect((await admin.ask(...setting.admin, 'PSUBSCRIBE *', 'SSUBSCRIBE news')).join('')).not.toMatch(/^-/m);
  await wire.oneByOne([...setting.client(protocol), protocol === 'line' ? 'SESSION' : 'PING']);
  if (setting.limitBytes)
    expect(await change(cluster, { request: 'limit', bytes: setting.limitBytes })).not.toHaveProperty('error');
  const before = await cluster.entries();
  const replies = await send(wire);
  const entries = (await cluster.entries()) - before;
  const state = await wire.oneByOne([...new Set(placeholders.key)].flatMap((key) => [`GET ${key}`, `PTTL ${key}`]));
  cluster.assertHealthy();
  return { replies: [...replies, ...state].map(withRoundedTtls), messages: await admin.ask(), entries };
}

/** Sending one command at a time takes longer. */
const withRoundedTtls = (reply: string): string => reply.replace(/\b\d{7,16}\b/g, (ms) => Number(ms).toPrecision(1));

const seeds = Array.from({ length: process.env.FULL_SIZE ? 20 : 1 }, (_, seed) => seed);
const cases = (['line', 'resp'] as const).flatMap((protocol) =>
  Object.entries(settings).flatMap(([name, setting]) => seeds.map((seed) => [protocol, name, seed, setting] as const)),
);

it.each(
  cases,
)('a random %s pipeline with %s gives the same replies as its commands sent one by one: seed %i', async (protocol, name, seed, setting) => {
  const random = new SeededRandom(`${protocol}/${name}/${seed}`);
  const commands = pipelineOf(random, protocol);
  const packetBytes = () => random.integer(1, random.pick([3, 100, 3_000]));
  const single = await observe(protocol, setting, (wire) => wire.oneByOne(commands));
  const piped = await observe(protocol, setting, (wire) => wire.together(commands, packetBytes));
  const labelled = (replies: string[]) => replies.map((reply, at) => `${commands[at]?.slice(0, 80)}: ${reply}`);
  expect(labelled(piped.replies)).toEqual(labelled(single.replies));
  // The events of a round precede the messages of its scripts, so only these two have no common order.
  for (const omitted of [/__keyspace/, /script|counted/]) {
    const others = (messages: string[]) => messages.filter((message) => !omitted.test(message));
    expect(others(piped.messages)).toEqual(others(single.messages));
  }
  expect([...piped.replies, ...piped.messages].join()).toMatch(setting.shows);
  expect(piped.entries).toBeLessThan(single.entries);
});
