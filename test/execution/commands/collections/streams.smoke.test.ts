import { describe, expect, test, vi } from 'vitest';
import { callCommand } from '../../../../src/execution/commands/commands.js';
import type { Changes, Keyspace } from '../../../../src/execution/commands/keyspace.js';
import { maxLimits } from '../../../../src/execution/commands/limits.js';
import { encodeValue } from '../../../../src/execution/commands/rdb/writer.js';
import {
  encode,
  Failure,
  NestedFields,
  nullArray,
  ok,
  type Reply,
} from '../../../../src/execution/commands/replies/reply.js';
import { Group } from '../../../../src/execution/commands/streams/group.js';
import { u64 } from '../../../../src/execution/commands/streams/ids.js';
import { Dice } from '../../../core/store/dice.js';
import { keyspaceOver, limitToShortReplies, MapSource } from '../../../support/keyspace.js';
import { payloadOf } from '../rdb/samples.js';

/** Runs each command as a request of its own, at a time that the test sets. */
class Server {
  time = 1_000;
  limits = maxLimits;
  allowsOptionalWrites = false;
  keyspace!: Keyspace;
  changes!: Changes;
  readonly #source = new MapSource();

  call(...words: readonly (string | number)[]): Reply {
    this.keyspace = keyspaceOver(this.#source, { wallTime: this.time, limits: this.limits });
    this.keyspace.begin('all');
    this.keyspace.allowsOptionalWrites = this.allowsOptionalWrites;
    limitToShortReplies();
    const reply = callCommand(this.keyspace, words.map(String));
    this.changes = this.keyspace.finish();
    const { records, pages } = this.#source;
    for (const { key, value, type, deadline } of this.changes.effects)
      if (value === null) records.delete(key);
      else records.set(key, { value, type, deadline, revision: 1 });
    for (const { key, value } of this.changes.pages)
      if (value === null) pages.delete(key);
      else pages.set(key, value);
    return reply;
  }
}

interface Delivery {
  readonly consumer: string;
  readonly time: number;
  readonly count: number;
}

/** Ids are numbers here: n stands for `n-0`. */
class Model {
  lastId = 0;
  readonly entries = new Map<number, readonly string[]>();
  /** One name is a prefix of another, and one ends with the highest byte. */
  readonly groups = ['', 'g', 'g\xff'].map((name) => ({ name, lastId: 0, pending: new Map<number, Delivery>() }));

  show = (id: number): Reply => [`${id}-0`, this.entries.get(id) ?? nullArray];
}

interface Turn {
  readonly dice: Dice;
  readonly model: Model;
  readonly group: Model['groups'][number];
  readonly consumer: string;
  readonly id: number;
  readonly count: number;
  readonly time: number;
}

/** Changes the model, and returns a command with the reply that it must get. */
type Step = (turn: Turn) => readonly [readonly (string | number)[], Reply];

const sorted = (ids: Iterable<number>): number[] => [...ids].sort((a, b) => a - b);
const fromStream = (entries: Reply): Reply => new NestedFields([['s', entries]]);

const add: Step = ({ dice, model }) => {
  const fields = dice.many(1, 3, () => ['f', 'v'.repeat(dice.of(0, 20, 254, 255, dice.once(20) ? 20_000 : 1))]).flat();
  model.lastId += 1 + dice.below(3);
  model.entries.set(model.lastId, fields);
  return [['XADD', 's', model.lastId, ...fields], `${model.lastId}-0`];
};

const steps: readonly Step[] = [
  ...Array<Step>(8).fill(add),
  ({ model, id }) => [['XDEL', 's', id], Number(model.entries.delete(id))],
  ({ dice, model }) => {
    const length = Math.max(0, model.entries.size - (dice.once(60) ? 150 : dice.below(3)));
    const gone = [...model.entries.keys()].slice(0, model.entries.size - length);
    for (const id of gone) model.entries.delete(id);
    return [['XTRIM', 's', 'MAXLEN', length], gone.length];
  },
  ({ model, id, count }) => {
    const ids = [...model.entries.keys()].filter((one) => one > id).slice(0, count);
    return [['XRANGE', 's', `(${id}`, '+', 'COUNT', count], ids.map(model.show)];
  },
  ({ model, id, count }) => {
    const ids = [...model.entries.keys()].filter((one) => one <= id).reverse();
    return [['XREVRANGE', 's', id, '-', 'COUNT', count], ids.slice(0, count).map(model.show)];
  },
  ({ model, group, consumer, count, time }) => {
    const ids = [...model.entries.keys()].filter((id) => id > group.lastId).slice(0, count);
    for (const id of ids) group.pending.set(id, { consumer, time, count: 1 });
    group.lastId = ids.at(-1) ?? group.lastId;
    const reply = ids.length > 0 ? fromStream(ids.map(model.show)) : nullArray;
    return [['XREADGROUP', 'GROUP', group.name, consumer, 'COUNT', count, 'STREAMS', 's', '>'], reply];
  },
  ({ model, group: { name, pending }, consumer, id, time }) => {
    const ids = sorted(pending.keys()).filter((one) => one > id && pending.get(one)!.consumer === consumer);
    for (const one of ids)
      if (model.entries.has(one)) pending.set(one, { consumer, time, count: pending.get(one)!.count + 1 });
    return [['XREADGROUP', 'GROUP', name, consumer, 'STREAMS', 's', id], fromStream(ids.map(model.show))];
  },
  ({ group, id }) => [['XACK', 's', group.name, id], Number(group.pending.delete(id))],
  ({ dice, model, group: { name, pending }, consumer, id, time }) => {
    const idle = dice.below(2_000);
    const old = pending.get(id);
    const isClaimed = model.entries.has(id) && old !== undefined && time - old.time >= idle;
    if (isClaimed) pending.set(id, { consumer, time, count: old.count + 1 });
    if (!model.entries.has(id)) pending.delete(id);
    return [['XCLAIM', 's', name, consumer, idle, id], isClaimed ? [model.show(id)] : []];
  },
  ({ dice, group: { name, pending }, consumer, time }) => {
    const ids = sorted(pending.keys()).filter((id) => pending.get(id)!.consumer === consumer);
    if (dice.once(8)) {
      for (const id of ids) pending.delete(id);
      return [['XGROUP', 'DELCONSUMER', 's', name, consumer], ids.length];
    }
    const reply = ids.map((id) => [`${id}-0`, consumer, time - pending.get(id)!.time, pending.get(id)!.count]);
    return [['XPENDING', 's', name, '-', '+', 1e6, consumer], reply];
  },
];

test('a stream with groups behaves as its model', () => {
  const [dice, model, server] = [new Dice(1), new Model(), new Server()];
  for (const { name } of model.groups) server.call('XGROUP', 'CREATE', 's', name, 0, 'MKSTREAM');
  for (let i = 0; i < 2_000; i++) {
    server.time += dice.below(5);
    const { time } = server;
    const [group, consumer] = [dice.of(...model.groups), dice.of('', 'c', 'c\xff')];
    const turn = { dice, model, group, consumer, time, id: dice.below(model.lastId + 2), count: 1 + dice.below(40) };
    const [words, reply] = dice.of(...steps)(turn);
    expect(encode(server.call(...words), true), `step ${i}: ${words[0]}`).toBe(encode(reply, true));
  }
  expect(server.call('XRANGE', 's', '-', '+')).toEqual([...model.entries.keys()].map(model.show));
  for (const { name, pending } of model.groups) {
    expect((server.call('XPENDING', 's', name) as Reply[])[0]).toBe(pending.size);
    expect(server.call('XGROUP', 'DESTROY', 's', name)).toBe(1);
    server.call('XGROUP', 'CREATE', 's', name, 0);
    expect(server.call('XPENDING', 's', name)).toEqual([0, null, null, nullArray]);
    expect(server.call('XINFO', 'CONSUMERS', 's', name)).toEqual([]);
  }
});

describe('streams', () => {
  test.each([
    ['XCLAIM', [], ['1-0']],
    ['XAUTOCLAIM', ['0-0', [], []], ['0-0', ['1-0'], []]],
  ])('%s gets an entry after its idle time, even if the clock was a day ahead at its delivery', (name, none, one) => {
    const server = Object.assign(new Server(), { time: 86_400_000, allowsOptionalWrites: true });
    server.call('XADD', 's', '1-0', 'f', 'v');
    server.call('XGROUP', 'CREATE', 's', 'g', 0);
    server.call('XREADGROUP', 'GROUP', 'g', 'first', 'STREAMS', 's', '>');
    const claimAt = (time: number) => Object.assign(server, { time }).call(name, 's', 'g', 'second', 500, 1, 'JUSTID');
    expect([1_000, 1_499, 1_500].map(claimAt)).toEqual([none, none, one]);
  });

  test('ids keep increasing when the clock goes back, even in an empty stream', () => {
    const server = new Server();
    expect(server.call('XADD', 's', 'MAXLEN', 0, '*', 'f', 'v')).toBe('1000-0');
    server.time = 900;
    expect(server.call('XADD', 's', '*', 'f', 'v')).toBe('1000-1');
    server.time = 1_800_000_000_000;
    expect(server.call('XADD', 's', '*', 'f', 'v')).toBe('1800000000000-0');
  });

  test('approximate trimming (~) removes blocks of 100 entries, up to LIMIT', () => {
    const server = new Server();
    const lengths = Array.from({ length: 950 }, () => {
      server.call('XADD', 's', 'MAXLEN', '~', 300, '*', 'f', 'v');
      return server.call('XLEN', 's');
    });
    expect(lengths.slice(398, 401)).toEqual([399, 300, 301]);
    expect(server.call('XTRIM', 's', 'MAXLEN', '~', 0, 'LIMIT', 199)).toBe(100);
    expect(server.call('XTRIM', 's', 'MAXLEN', '~', 0)).toBe(250);
    expect(server.changes.onlyDeletes).toBe(true);
  });

  test('a blocked read writes nothing, and resolves $ to a concrete id', () => {
    const server = new Server();
    server.call('XADD', 's', '5-1', 'f', 'v');
    server.call('XGROUP', 'CREATE', 's', 'g', '$');
    expect(server.call('XREAD', 'BLOCK', 20, 'COUNT', 1, 'STREAMS', 's', 't', '$', '$')).toBe(nullArray);
    const words = ['XREAD', 'BLOCK', '20', 'COUNT', '1', 'STREAMS', 's', 't', '5-1', '0-0'];
    expect(server.keyspace.blocked).toMatchObject({ keys: ['s', 't'], timeoutMs: 20, args: words });
    expect(server.call('XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', 0, 'STREAMS', 's', '>')).toBe(nullArray);
    expect(server.keyspace.blocked).toMatchObject({ keys: ['s'], timeoutMs: 0 });
    expect(server.changes.effects).toEqual([]);
  });

  test('an entry can hold one maximum-size value, but not two', () => {
    const [server, value] = [new Server(), 'v'.repeat(1024 ** 2)];
    server.limits = { ...maxLimits, valueBytes: value.length };
    expect(server.call('XADD', 's', 1, 'field', value)).toBe('1-0');
    expect(encode(server.call('XADD', 's', 2, 'a', value, 'b', value), false)).toMatch(/^-ERR stream entry of more/);
    expect(server.call('XRANGE', 's', '-', '+')).toEqual([['1-0', ['field', value]]]);
  });

  test('a reply that is too long delivers nothing, from any of its streams', () => {
    const server = new Server();
    for (const key of ['s', 't']) {
      expect(server.call('XGROUP', 'CREATE', key, 'g', 0, 'MKSTREAM')).toBe(ok);
      for (let i = 0; i < 5; i++) server.call('XADD', key, '*', 'f', 'v'.repeat(1e6));
    }
    const reply = server.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', 't', '>', '>');
    expect(reply).toEqual(new Failure(expect.stringContaining('with COUNT')));
    expect(server.changes.effects).toEqual([]);
  });
});

describe("a consumer's idle and inactive times", () => {
  const read = ['XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>'];

  function withGroup(): Server {
    const server = Object.assign(new Server(), { allowsOptionalWrites: true });
    server.call('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM');
    return server;
  }

  /** `idle` and `inactive`. */
  function timesOf(server: Server, key = 's'): number[] {
    const reply = encode(server.call('XINFO', 'CONSUMERS', key, 'g'), false);
    return Array.from(reply.matchAll(/(?:idle|inactive)\r\n:(-?\d+)/g), ([, ms]) => Number(ms));
  }

  test('polling refreshes idle every 2 s, and only a delivery or a claim refreshes inactive', () => {
    const server = withGroup();
    const timesAfter = (ms: number, ...args: readonly (string | number)[]) => {
      server.time += ms;
      server.call(...args);
      return timesOf(server);
    };
    expect(timesAfter(0, ...read)).toEqual([0, -1]);
    expect(timesAfter(1_999, ...read)).toEqual([1_999, -1]);
    expect(timesAfter(1, ...read)).toEqual([0, -1]);
    server.call('XADD', 's', 1, 'f', 'v');
    expect(timesAfter(5, ...read)).toEqual([0, 0]);
    expect(timesAfter(5, ...read.with(-1, '0'))).toEqual([0, 5]);
    expect(timesAfter(2_000, 'XCLAIM', 's', 'g', 'c', 9_000, 1)).toEqual([0, 2_005]);
    expect(timesAfter(2_000, 'XAUTOCLAIM', 's', 'g', 'c', 9_000, 0)).toEqual([0, 4_005]);
    expect(timesAfter(5, 'XCLAIM', 's', 'g', 'c', 0, 1)).toEqual([0, 0]);
  });

  test('a consumer from before data version 13 has only a seen time, which counts as its active time too', () => {
    const server = withGroup();
    const oldRecord = vi.spyOn(Group.prototype, 'touch').mockImplementation(function (this: Group, name, time) {
      this.stream.side.set(`c\0\0\x01g${name}`, u64(time));
    });
    server.call('XGROUP', 'CREATECONSUMER', 's', 'g', 'c');
    oldRecord.mockRestore();
    server.time += 7;
    expect(timesOf(server)).toEqual([7, 7]);
  });

  test.each([
    ['redis-7.0', 7],
    ['redis-7.4', -1],
  ] as const)('RESTORE of the format %s gives an inactive time of %i', (dialect, inactive) => {
    const server = withGroup();
    server.call(...read);
    const [encoding, pieces] = encodeValue(server.keyspace, 's', server.keyspace.get('s')!, dialect);
    const payload = payloadOf(String.fromCharCode(encoding) + [...pieces].join(''));
    server.time += 7;
    expect(server.call('RESTORE', 't', 0, payload)).toBe(ok);
    expect(timesOf(server, 't')).toEqual([7, inactive]);
  });
});

test('XREAD + returns the last entry that exists, and waits if there is none', () => {
  const server = new Server();
  const read = () => server.call('XREAD', 'COUNT', 5, 'BLOCK', 0, 'STREAMS', 's', '+');
  for (const id of [1, 2, 3]) server.call('XADD', 's', id, 'f', 'v');
  for (const id of [3, 2, 1]) {
    expect(read()).toEqual(fromStream([[`${id}-0`, ['f', 'v']]]));
    server.call('XDEL', 's', id);
  }
  expect(read()).toBe(nullArray);
  expect(server.keyspace.blocked?.args?.at(-1)).toBe('0-0');
});
