/** The tree against arrays, with its invariants and its pages checked after each command. */
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ValueType } from '../../../../src/core/store/collections.js';
import { Budget } from '../../../../src/execution/budget/budget.js';
import { type Collection, open } from '../../../../src/execution/commands/collections/collection.js';
import type { Tree, TreeItem } from '../../../../src/execution/commands/collections/tree.js';
import { maxLimits } from '../../../../src/execution/commands/limits.js';
import { seededRandom } from '../../../../src/execution/commands/scripts/seeded.js';
import { type Program, runRequest } from '../../../../src/execution/executor/run-request.js';
import { keyspaceOver, MapSource, scriptOf } from '../../../support/keyspace.js';
import { type Checked, check } from './tree-checker.js';

/** One collection, which stays when it is empty. */
class Subject {
  readonly source = new MapSource();

  get head(): string {
    return this.source.records.get('key')?.value ?? '\0'.repeat(9);
  }

  set head(value: string) {
    this.source.records.set('key', { value, type: ValueType.stream, deadline: 0, revision: 1 });
  }

  change(work: (collection: Collection) => void): Checked {
    const { pages } = this.source;
    const keyspace = keyspaceOver(this.source, { random: seededRandom(0.5) });
    keyspace.begin('all');
    const collection = open(keyspace, 'key', ValueType.stream);
    work(collection);
    collection.save();
    const changes = keyspace.finish();
    for (const { value } of changes.effects) this.head = value!;
    for (const { key, value } of changes.pages) value === null ? pages.delete(key) : pages.set(key, value);
    const checked = check(this.head, this.source);
    assert.equal(pages.size, checked.pages.size, 'pages have leaked');
    return checked;
  }
}

/** Lengths around those at which the format changes. Long keys differ only at their end, so separators are long. */
const length = fc.constantFrom(0, 5, 31, 33, 120, 248, 249, 253, 254, 700);
const textOf = (n: number, bytes: number): string => (bytes === 0 ? '' : String(n).padStart(bytes, '\xfe'));
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom('add', 'add', 'add', 'change', 'delete', 'range', 'many'),
    isSide: fc.boolean(),
    count: fc.oneof(fc.nat(4), fc.nat(250)),
    start: fc.nat(999),
    stride: fc.constantFrom(0, 1, 999, 377),
    keyBytes: length,
    valueBytes: length,
  }),
  { maxLength: 25, size: 'max' },
);
type Step = (typeof steps extends fc.Arbitrary<infer T> ? T : never)[number];

function byKey(tree: Tree, model: TreeItem[], { kind, keyBytes }: Step, n: number, value: string): void {
  const key = kind === 'add' || n % 7 === 0 ? textOf(n, keyBytes) : (model[n % model.length]?.key ?? '');
  const next = model.findIndex((entry) => entry.key >= key);
  const rank = next < 0 ? model.length : next;
  const old = model[rank]?.key === key ? model[rank].value : undefined;
  assert.equal(tree.rank(key), rank);
  assert.equal(tree.get(key), old);
  if (kind === 'add' && next < 0 && n % 2 === 0) tree.append(key, value);
  else assert.equal(kind === 'delete' ? tree.delete(key) : !tree.set(key, value), old !== undefined);
  model.splice(rank, old === undefined ? 0 : 1, ...(kind === 'delete' ? [] : [{ key, value }]));
}

function byRank(tree: Tree, model: TreeItem[], { kind, isSide }: Step, n: number, value: string): void {
  const size = model.length + (kind === 'add' ? 1 : 0);
  if (size === 0) return;
  const rank = n % 3 === 0 ? n % size : isSide ? 0 : size - 1;
  if (kind === 'add') tree.insertAt(rank, value);
  else if (kind === 'change') tree.setAt(rank, value);
  else assert.equal(tree.deleteAt(rank), model[rank]!.value);
  model.splice(rank, kind === 'add' ? 0 : 1, ...(kind === 'delete' ? [] : [{ key: '', value }]));
}

/** Deletes scattered entries at once: by their keys, among absent and repeated ones, or by values or ranks. */
function deleteMany(tree: Tree, model: TreeItem[], { count, start, keyBytes }: Step, hasKeys: boolean): void {
  const drawn = model.filter((_, i) => i % (1 + (count % 7)) === 0 && i >= start % 50);
  const field = hasKeys ? 'key' : 'value';
  const texts = [...drawn, ...drawn.slice(0, 3)].map((entry) => entry[field]).concat(textOf(start, keyBytes));
  const isDeleted = (entry: TreeItem) => texts.includes(entry[field]);
  if (hasKeys && start % 3 > 0) assert.deepEqual(tree.deleteAll(texts.toReversed()), model.filter(isDeleted));
  else if (start % 2 === 0) tree.deleteRanks(model.flatMap((entry, rank) => (isDeleted(entry) ? [rank] : [])));
  else tree.deleteWhere(isDeleted);
  model.splice(0, model.length, ...model.filter((entry) => !isDeleted(entry)));
}

function play(tree: Tree, model: TreeItem[], step: Step, edit: typeof byKey): void {
  const { kind, count, start, stride, valueBytes } = step;
  const from = start % (model.length + 1);
  if (kind === 'range') {
    tree.deleteRange(from, from + count);
    model.splice(from, count);
  } else if (kind === 'many') deleteMany(tree, model, step, edit === byKey);
  else for (let i = 0; i < count; i++) edit(tree, model, step, (start + i * stride) % 1_000, textOf(i, valueBytes));
  assert.equal(tree.size, model.length);
  assert.deepEqual([...tree.entries(from, from + count)], model.slice(from, from + count));
  assert.deepEqual([...tree.entries(from, from + count, true)], model.slice(from, from + count).reverse());
  if (from < model.length) assert.deepEqual(tree.at(from), model[from]);
  if (edit === byKey) return;
  const value = model[stride % model.length]?.value ?? '';
  const ranks = [...model.keys()].slice(from, from + 3 * count).filter((rank) => model[rank]!.value === value);
  assert.deepEqual([...tree.ranksOf(value, from, from + 3 * count, false)], ranks);
  assert.deepEqual([...tree.ranksOf(value, from, from + 3 * count, true)], ranks.reverse());
}

describe('the tree', () => {
  it.each([
    ['key', byKey],
    ['rank', byRank],
  ])('behaves like an array when edited by %s, and leaks no page', (_, edit) => {
    let height = 0;
    const property = fc.property(steps, (all) => {
      const subject = new Subject();
      const models = { main: [] as TreeItem[], side: [] as TreeItem[] };
      for (const step of all) {
        const name = step.isSide && step.start % 2 === 0 ? 'side' : 'main';
        const meta = textOf(step.start, step.keyBytes % 200);
        const checked = subject.change((collection) => {
          play(collection[name], models[name], step, edit);
          collection.meta = meta;
        });
        assert.deepEqual([checked.main, checked.side, checked.meta], [models.main, models.side, meta]);
        height = Math.max(height, checked.height);
      }
      const emptied = subject.change(({ main, side }) => {
        for (const tree of [main, side]) tree.deleteRange(0, tree.size);
      });
      assert.equal(emptied.pages.size, 0);
    });
    fc.assert(property, { seed: 1, numRuns: 30 });
    expect(height).toBeGreaterThanOrEqual(edit === byKey ? 3 : 2);
  });

  const numbered = (i: number) => String(i).padStart(14, '0');
  const count = 20_000;

  it.each<[string, (tree: Tree, i: number) => unknown, number]>([
    ['at its end', (tree, i) => tree.insertAt(i, numbered(i)), 17.5],
    ['at its start', (tree, i) => tree.insertAt(0, numbered(i)), 17.5],
    ['by rising keys', (tree, i) => tree.set(numbered(i), ''), 17.5],
    ['by falling keys', (tree, i) => tree.set(numbered(count - i), ''), 17.5],
    ['in its middle', (tree, i) => tree.insertAt(i >> 1, numbered(i)), 36],
  ])('fills its pages when it grows %s', (_, add, bytesEach) => {
    const { bytes } = new Subject().change(({ main }) => {
      for (let i = 0; i < count; i++) add(main, i);
    });
    expect(bytes / count).toBeLessThan(bytesEach);
  });

  it('merges pages as it shrinks, until it fits in the head record again', () => {
    const subject = new Subject();
    const keep = (every: number) =>
      subject.change(({ main }) => {
        for (let i = 0; i < count; i++) if (i % every !== 0) main.delete(numbered(i));
      });
    const full = subject.change(({ main }) => {
      for (let i = 0; i < count; i++) main.set(numbered(i), '');
    });
    expect(keep(20).bytes).toBeLessThan(full.bytes / 8);
    expect(keep(2_000).pages.size).toBe(0);
  });

  it('orders keys of 1 MiB that differ only in their last byte', () => {
    const keyOf = (i: number) => `${'k'.repeat(1024 ** 2 - 1)}${String.fromCharCode(i)}`;
    const subject = new Subject();
    for (let from = 0; from < 60; from += 10)
      subject.change(({ main }) => {
        for (let i = from; i < from + 10; i++) main.set(keyOf((i * 7) % 60), '');
      });
    const { main } = subject.change(({ main }) => expect(main.rank(keyOf(41))).toBe(41));
    expect(main.map(({ key }) => key.charCodeAt(key.length - 1))).toEqual([...Array(60).keys()]);
  });

  it('finds a value that is longer than `inlineBytes`', () => {
    const keyspace = keyspaceOver(undefined, { limits: { ...maxLimits, inlineBytes: 300 } });
    keyspace.begin('all');
    const { main } = open(keyspace, 'key', ValueType.list);
    for (const n of [1, 2, 1]) main.insertAt(0, textOf(n, 700));
    expect([...main.ranksOf(textOf(1, 700), 0, 3, false)]).toEqual([0, 2]);
  });

  it('skips page numbers in use when the numbering wraps around', () => {
    const subject = new Subject();
    const values = Array.from({ length: 20 }, (_, i) => textOf(i, 300));
    const push = (some: string[]) =>
      subject.change(({ main }) => {
        for (const value of some) main.insertAt(main.size, value);
      });
    push(values.slice(0, 10));
    subject.head = `${subject.head.slice(0, 8)}\xfd\xff\xff\xff${subject.head.slice(12)}`;
    expect(push(values.slice(10)).main.map(({ value }) => value)).toEqual(values);
  });
});

describe('a failed assertion of the tree', () => {
  /** A list in one leaf, whose count in the root is too small. */
  function damaged(): MapSource {
    const subject = new Subject();
    subject.change(({ main }) => {
      for (let i = 0; i < 100; i++) main.insertAt(i, textOf(i, 14));
    });
    const value = `${subject.head.slice(0, -4)}\x01\0\0\0`;
    subject.source.records.set('key', { value, type: ValueType.list, deadline: 0, revision: 1 });
    return subject.source;
  }

  it.each<[string, Program]>([
    ['a command', ['lpop', 'key']],
    ['an EXEC', { kind: 'exec' as const, parts: ['set a 1', 'lpop key'].map((line) => line.split(' ')) }],
    ['a script, despite pcall', scriptOf("redis.call('set', 'a', 1) pcall(redis.pcall, 'lpop', 'key') return 1")],
  ])('ends %s with an error, and without effects', (_, program) => {
    const outcome = runRequest({ program, permissions: 'all' }, keyspaceOver(damaged()), new Budget(1e6));
    expect(outcome).toMatchObject({
      reply: {
        text: expect.stringMatching(/^ERR internal error \(collection: the count of a page disagrees with its entries/),
      },
      changes: { effects: [], pages: [] },
    });
  });
});
