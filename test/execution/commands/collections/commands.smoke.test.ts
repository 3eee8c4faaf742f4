/** What the recorded cases cannot show of the commands on collections: limits, cursors, chance, and the work done. */
import { expect, it } from 'vitest';
import { callCommand } from '../../../../src/execution/commands/commands.js';
import type { Keyspace } from '../../../../src/execution/commands/keyspace.js';
import { Cursors } from '../../../../src/execution/commands/listing/cursors.js';
import { scoreBytes, scoreIn, scoreOf, showDouble } from '../../../../src/execution/commands/numbers/scores.js';
import { Failure, type Reply } from '../../../../src/execution/commands/replies/reply.js';
import { seededRandom } from '../../../../src/execution/commands/scripts/seeded.js';
import { keyspaceOver, limitToShortReplies, MapSource } from '../../../support/keyspace.js';

const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));

/** Runs each command as a request of its own. */
class Database {
  readonly keyspace: Keyspace;
  /** The pages that the last command read. */
  pages = 0;

  constructor(cursors = new Cursors()) {
    this.keyspace = keyspaceOver(new MapSource(), { random: seededRandom(0.5), cursors });
    const page = this.keyspace.page.bind(this.keyspace);
    this.keyspace.page = (key) => {
      this.pages++;
      return page(key);
    };
  }

  call(command: string, more: readonly string[] = []): Reply {
    this.keyspace.begin('all');
    limitToShortReplies();
    this.pages = 0;
    return callCommand(this.keyspace, [...command.split(' '), ...more]);
  }

  /** The keys h, l, s and z. */
  fill(members: readonly string[]): this {
    const pairs = members.flatMap((member, i) => [String(i), member]);
    this.call('hset h', pairs.toReversed());
    this.call('rpush l', members);
    this.call('sadd s', members);
    this.call('zadd z', pairs);
    return this;
  }
}

it('encodes scores as order-preserving bytes, and prints them without loss', () => {
  const positive = [5e-324, 1e-5, 0.1, 1, 2 ** 53 + 2, 1e17, 1.5e300, Number.POSITIVE_INFINITY];
  const scores = [...positive.map((score) => -score).reverse(), 0, ...positive];
  expect(scores.map(scoreBytes).sort().map(scoreIn)).toEqual(scores);
  expect(scores.map(showDouble).map(scoreOf)).toEqual(scores);
});

it('reads a few pages of a large collection where Redis takes constant or logarithmic time', () => {
  const database = new Database().fill(numbers(4_000).map((n) => n.padStart(100, 'm')));
  database.call('sadd small a b');
  const commands = [
    ...['lindex l 2000', 'lset l 2000 x', 'lrange l 2000 2002', 'lpos l x MAXLEN 5', 'ltrim l 2 -3', 'rpoplpush l l'],
    ...['hrandfield h 2', 'hscan h 0 MATCH x*', 'srandmember s -2', 'spop s', 'sinter s small', 'sdiff small s'],
    ...['sintercard 2 s s LIMIT 2', 'zcount z 10 3000', 'zlexcount z - +', 'zrangebyscore z 0 inf LIMIT 3000 2'],
    ...['zinter 2 z small', 'zpopmax z', 'ltrim l 1 0', 'zremrangebyrank z 0 -1'],
  ];
  for (const command of commands) {
    expect(database.call(command), command).not.toBeInstanceOf(Failure);
    expect(database.pages, command).toBeLessThan(25);
  }
  database.call('smembers s');
  expect(database.pages).toBeGreaterThan(200);
});

it('refuses an oversized reply, suggests a paging command, and pops nothing', () => {
  const database = new Database();
  for (const n of numbers(9)) database.fill([n.padEnd(1_000_000, '.')]);
  const remedies = {
    'hgetall h': 'HSCAN',
    'hrandfield h -9223372036854775807': 'HSCAN',
    'smembers s': 'SSCAN',
    'srandmember s -9': 'SSCAN',
    'zrange z 0 -1': 'ZSCAN',
    'zrandmember z -1000000000': 'ZSCAN',
    'lrange l 0 -1': 'shorter range',
    'lpop l 9': 'smaller count',
    'spop s 9': 'smaller count',
    'zpopmin z 9': 'smaller count',
  };
  for (const [command, remedy] of Object.entries(remedies))
    expect((database.call(command) as Failure).text, command).toContain(remedy);
  expect(['llen l', 'scard s'].map((command) => database.call(command))).toEqual([9, 9]);
  database.call('srandmember s -2000000');
  expect(database.pages).toBe(0);
  const [cursor, page] = database.call('sscan s 0') as [string, string[]];
  expect([page.length, (database.call(`sscan s ${cursor}`) as string[][])[1]!.length]).toEqual([5, 4]);
});

it('SUNIONSTORE stores a result of over 200,000 members', () => {
  const database = new Database();
  database.call(
    'sadd s',
    numbers(200_001).map((n) => n.padEnd(45, '.')),
  );
  expect(database.call('sunionstore all s none')).toBe(200_001);
});

it.each([
  ['hscan h', 'hset h NEW 1', 'hdel h'],
  ['sscan s', 'sadd s NEW', 'srem s'],
  ['zscan z', 'zadd z -1 NEW', 'zrem z'],
])('%s terminates and returns every element that was present throughout, despite concurrent changes and a lost cursor', (scan, add, remove) => {
  const members = numbers(600).map((n) => `m${n}`);
  const database = new Database().fill(members);
  const seen = new Set<string>();
  let [cursor, calls] = ['0', 0];
  do {
    const [next, page] = database.call(`${scan} ${cursor} COUNT 20`) as [string, string[]];
    for (const text of page) seen.add(text);
    database.call(remove, page.slice(0, 5));
    for (const n of numbers(25)) database.call(add.replace('NEW', `n${1_000 + calls}-${n}`));
    cursor = ++calls === 2 ? '12345' : next;
  } while (cursor !== '0' && calls < 100);
  expect(cursor).toBe('0');
  expect(members.filter((member) => !seen.has(member))).toEqual([]);
});

it.each([
  ['hscan', 'hset k NAME 1', 'm'.repeat(62), 'm'.repeat(63)],
  ['hscan', 'hset k ID NAME', 'm'.repeat(62), 'm'.repeat(63)],
  ['zscan', 'zadd k 1 NAME', 'm'.repeat(62), 'm'.repeat(63)],
  ['sscan', 'sadd k NAME', '1', 'm'],
])('%s after %s ignores COUNT only for the collections for which Redis does (BullMQ relies on this)', (scan, add, ...prefixes) => {
  const sizes = prefixes.map((prefix) => {
    const database = new Database();
    for (let n = 10; n < 82; n++) database.call(add.replace('ID', `${n}`).replace('NAME', `${prefix}${n}`));
    const [, page] = database.call(`${scan} k 0 COUNT 50`) as [string, string[]];
    return page.length / (scan === 'sscan' ? 1 : 2);
  });
  expect(sizes).toEqual([72, 50]);
});

it('continues a scan from a cursor that another node issued', () => {
  const cursors = new Cursors();
  const [first, second] = [new Database(cursors), new Database()].map((database) => database.fill(numbers(200)));
  const [cursor] = first!.call('hscan h 0') as [string];
  second!.call(`hscan h ${cursor}`);
  const [serverCall] = second!.keyspace.serverCalls!;
  const [, scope, asked] = JSON.parse(serverCall!) as string[];
  second!.keyspace.begin('all', new Map([[serverCall!, cursors.get(scope!, asked!)!]]));
  const [, page] = callCommand(second!.keyspace, ['hscan', 'h', cursor]) as Reply[];
  expect(page).toEqual((first!.call(`hscan h ${cursor}`) as Reply[])[1]);
});

it.each([3, -3])('SRANDMEMBER with count %i picks each member about equally often', (count) => {
  const database = new Database().fill(numbers(6));
  const picks = numbers(1_000).map(() => database.call(`srandmember s ${count}`) as string[]);
  expect(picks.some((pick) => new Set(pick).size < 3)).toBe(count < 0);
  for (const member of numbers(6))
    expect(Math.abs(picks.flat().filter((pick) => pick === member).length - 500)).toBeLessThan(70);
});

it('lists a hash in insertion order up to 128 fields, and sorted by field once it has exceeded 128', () => {
  const database = new Database().fill(numbers(128));
  expect(database.call('hkeys h')).toEqual(numbers(128).reverse());
  for (const command of ['hset h x 1', 'hdel h x 127', 'hset h 127 1']) database.call(command);
  expect(database.call('hkeys h')).toEqual(numbers(128).sort());
});

it('a geo search reads only the pages near its centre, and with ANY stops at COUNT results', () => {
  const database = new Database();
  database.call(
    'geoadd g',
    numbers(20_000).flatMap((name, i) => [String((i % 200) / 10), String(Math.floor(i / 200) / 10), name]),
  );
  expect(database.call('geosearch g fromlonlat 5 5 byradius 9000 km count 1')).toEqual(['10050']);
  const all = database.pages;
  for (const [area, count] of [
    ['byradius 12 km', 5],
    ['bybox 24 24 km', 9],
    ['byradius 9000 km count 3 any', 3],
  ] as const) {
    expect(database.call(`geosearch g frommember 10050 ${area}`)).toHaveLength(count);
    expect(database.pages, area).toBeLessThan(all / 8);
  }
});
