/** Trims that cut subtrees into the trash: against arrays, with the owner of every page checked after each round. */
import assert from 'node:assert/strict';
import { describe, expect, it } from 'vitest';
import {
  noPages,
  pageKey,
  trashEndKey,
  trashId,
  trashStartKey,
  ValueType,
} from '../../../../src/core/store/collections.js';
import { logicalSize, type Store } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { Budget } from '../../../../src/execution/budget/budget.js';
import { u32At } from '../../../../src/execution/commands/collections/entries.js';
import type { Changes, Keyspace } from '../../../../src/execution/commands/keyspace.js';
import { Failure } from '../../../../src/execution/commands/replies/reply.js';
import { minId, u64 } from '../../../../src/execution/commands/streams/ids.js';
import { packFields } from '../../../../src/execution/commands/streams/stream.js';
import { type Part, runRequest, shortBudget } from '../../../../src/execution/executor/run-request.js';
import { Dice } from '../../../core/store/dice.js';
import { testOptions } from '../../../core/store/harness.js';
import { scriptOf } from '../../../support/keyspace.js';
import { stillClock } from '../../../support/still-clock.js';
import { RoundsOnStore } from './rounds-on-store.js';
import { check } from './tree-checker.js';

/** The values of each key's main tree. The names of lists begin with `l`, those of streams with `s`. */
type Model = Map<string, readonly string[]>;

function trashOf(store: Store): string[] {
  const [start, end] = [trashStartKey, trashEndKey].map((key) => u32At(store.page(key) ?? '\0\0\0\0', 0));
  return Array.from({ length: end! - start! }, (_, i) => store.page(pageKey(trashId, start! + i))!);
}

/** The keys hold what the model does, and each page belongs to exactly one key or trash record. */
function checkOwners({ store, bytes }: RoundsOnStore, model: Model): void {
  const keys = store.keys('', '', 100, store.logTime);
  assert.deepEqual(keys, [...model.keys()].sort());
  const heads = [...trashOf(store), ...keys.map((key) => store.read(key, store.logTime)!.value)];
  const names = [...trashOf(store).map(() => pageKey(trashId, 0)), ...keys];
  const [owned, ended] = [new Set<string>(), new Set<string>()];
  let sum = 0;
  heads.forEach((head, i) => {
    const { main, pages } = check(head, store);
    if (model.has(names[i]!)) assert(main.map(({ value }) => value).join() === model.get(names[i]!)!.join());
    sum += logicalSize(names[i]!.length, head.length);
    const id = head.slice(0, 8);
    if (id === noPages) return;
    assert(!ended.has(id), 'a head that frees page 0 is not the last one of its id');
    if (u32At(head, 8) > 0) ended.add(id);
    for (const key of pages) {
      assert(!owned.has(key) || key === pageKey(id, 0), 'a page has two owners');
      if (!owned.has(key)) sum += logicalSize(key.length, store.page(key)!.length);
      owned.add(key);
    }
  });
  assert.equal(bytes, sum, 'pages have leaked');
}

const pushes = "for _, value in ipairs(ARGV) do redis.call('xadd', KEYS[1], '*', 'f', value) end";

function grow(dice: Dice, model: Model, key: string): Part {
  const [length, tag] = [dice.of(5, 240, 240, 260), dice.below(1_000)];
  const added = Array.from({ length: dice.of(8, 80, 80, 500) }, (_, i) => `${tag}.${i}`.padEnd(length, '.'));
  const old = model.get(key) ?? [];
  if (key[0] === 's') {
    model.set(key, [...old, ...added.map((value) => packFields(['f', value], 0))]);
    return { ...scriptOf(pushes, key), args: added };
  }
  const isLeft = dice.once(2);
  model.set(key, isLeft ? [...added.toReversed(), ...old] : [...old, ...added]);
  return [isLeft ? 'LPUSH' : 'RPUSH', key, ...added];
}

function trim(dice: Dice, model: Model, key: string, old: readonly string[]): Part {
  const some = () => dice.below(1 + (old.length >> dice.of(0, 1, 1, 2, 8)));
  const from = Math.min(some(), old.length);
  if (key[0] === 'l') {
    const to = Math.max(1, old.length - some());
    if (from < to) model.set(key, old.slice(from, to));
    else model.delete(key);
    return ['LTRIM', key, `${from}`, `${to - 1}`];
  }
  const length = dice.once(6) ? 0 : old.length - from;
  const all = dice.once(2) ? old : [...old, packFields(['f', 'new'], 0)];
  model.set(key, all.slice(all.length - length));
  return all === old ? ['XTRIM', key, 'MAXLEN', `${length}`] : ['XADD', key, 'MAXLEN', `${length}`, '*', 'f', 'new'];
}

/** Draws a command or script, and does the same to the model. */
function partOf(dice: Dice, model: Model): Part {
  const type = dice.of('l', 's');
  const [key, other] = dice.once(2) ? [`${type}1`, `${type}2`] : [`${type}2`, `${type}1`];
  const old = model.get(key);
  if (!old || dice.once(3)) return grow(dice, model, key);
  if (!dice.once(3)) return trim(dice, model, key, old);
  const name = dice.of('DEL', 'RENAME', 'COPY', 'RPOP', 'undone', dice.once(4) ? 'FLUSHALL' : 'RENAME');
  if (name === 'FLUSHALL') {
    model.clear();
    return [name];
  }
  if (name === 'undone') {
    const call = type === 'l' ? "'ltrim', KEYS[1], 0, 0" : "'xtrim', KEYS[1], 'maxlen', 1";
    return scriptOf(`redis.call(${call}) redis.call('get', string.rep('k', 70000))`, key);
  }
  if (name === 'RENAME' || name === 'COPY') model.set(other, old);
  if (name === 'COPY') return [name, key, other, 'REPLACE'];
  model.delete(key);
  if (name === 'RENAME') return [name, key, other];
  return name === 'RPOP' && type === 'l' ? [name, key, `${old.length}`] : ['DEL', key];
}

/** Runs an EXEC. Returns its changes and the model after it. */
function request(dice: Dice, keyspace: Keyspace, before: Model): [Changes[], Model] {
  const model = new Map(before);
  const parts = dice.many(1, 4, () => partOf(dice, model));
  const outcome = runRequest({ program: { kind: 'exec', parts }, permissions: 'all' }, keyspace, new Budget(Infinity));
  assert(outcome.kind === 'done');
  // Only the key that is too long refuses a request.
  if (outcome.reply instanceof Failure) assert.match(outcome.reply.text, /key/);
  else if (!dice.once(8)) return [[outcome.changes], model];
  keyspace.undo();
  return [[], before];
}

it.each([1, 3])('random trims leak no page, and free none twice or early (seed %i)', (seed) => {
  const hashes = [new WasmStore(testOptions(), 'debug'), new JsStore(testOptions())].map((store) => {
    const dice = new Dice(seed);
    const host = new RoundsOnStore(store, { trimEntries: 3 });
    let model: Model = new Map();
    let cuts = 0;
    const next = (keyspace: Keyspace) => {
      const [changes, after] = request(dice, keyspace, model);
      model = after;
      cuts += changes[0]?.trash.length ?? 0;
      return changes;
    };
    for (let i = 0; i < 100; i++) {
      // A thread's request commits after the trash that it has seen is freed.
      const early = dice.once(4) ? next(host.keyspace()) : undefined;
      if (early) host.freeTrash(40, dice.of(1, 1_000));
      host.round(dice.of(1, 10, 300), (keyspace) => early ?? dice.many(1, 3, () => next(keyspace)).flat());
      checkOwners(host, model);
    }
    expect(cuts).toBeGreaterThan(30);
    host.call('DEL', 'l1', 'l2', 's1', 's2');
    host.freeTrash(100);
    expect(host.bytes).toBe(0);
    return store.stats().stateHash;
  });
  expect(hashes[0]).toBe(hashes[1]);
});

describe('a large trim', () => {
  const size = 150_000;
  const text = (i: number) => String(i).padEnd(200, '.');

  function loaded(type: 'list' | 'stream'): RoundsOnStore {
    const host = new RoundsOnStore(new WasmStore(testOptions()));
    const length = size;
    const isList = type === 'list';
    const main = Array.from({ length }, (_, i) =>
      isList ? { key: '', value: text(i) } : { key: u64(i + 1) + u64(0), value: packFields(['f', text(i)], 0) },
    );
    const meta = isList ? '' : u64(length) + u64(0) + minId + u64(length);
    host.load('key', { type: ValueType[type], main, meta, isAppended: true });
    return host;
  }

  it.each([
    ['list', 'LTRIM key 70000 70999', 'LINDEX key 0', text(70_000)],
    ['stream', 'XTRIM key MINID 149001', 'XLEN key', 1_000],
    ['stream', 'XADD key MAXLEN 1000 * f v', 'XLEN key', 1_000],
  ] as const)('of a %s finishes within its round: %s', { tags: ['slow'] }, (type, line, question, answer) => {
    const host = loaded(type);
    const program = line.split(' ');
    const budget = shortBudget(stillClock);
    expect(runRequest({ program, permissions: 'all' }, host.keyspace(), budget).kind).toBe('done');
    const { reads, logged, changes } = host.run(program);
    expect([reads < 30, logged < 12_000, changes.onlyDeletes]).toEqual([true, true, true]);
    expect(host.call(...question.split(' ')).reply).toBe(answer);
    expect(Math.max(...host.freeTrash(512))).toBeLessThan(530);
    const usage = (...options: string[]) => host.call('MEMORY', 'USAGE', 'key', ...options).reply as number;
    // Page 0 stays, and is empty.
    expect(usage('SAMPLES', '0')).toBe(host.bytes - logicalSize(12, 0));
    expect(usage() / host.bytes).toBeCloseTo(1, 1);
  });
});
