/** What commands on a large collection read and log, counted on the kernel's store. */
import { expect, it } from 'vitest';
import { ValueType } from '../../../../src/core/store/collections.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import type { TreeItem } from '../../../../src/execution/commands/collections/tree.js';
import { scoreBytes } from '../../../../src/execution/commands/numbers/scores.js';
import { ok } from '../../../../src/execution/commands/replies/reply.js';
import { minId, u64 } from '../../../../src/execution/commands/streams/ids.js';
import { packFields } from '../../../../src/execution/commands/streams/stream.js';
import { testOptions } from '../../../core/store/harness.js';
import type { Loaded } from './loader.js';
import { RoundsOnStore } from './rounds-on-store.js';

type Words = readonly (string | number)[];

/** Distinct names of 14 bytes, in no order. */
const member = (i: number): string => `member${(Math.imul(i, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0')}`;
const score = (i: number): number => (i * 7_919) % 1_000_003;
const sorted = (entries: TreeItem[]): TreeItem[] => entries.sort((a, b) => (a.key < b.key ? -1 : 1));

interface Kind {
  readonly type: string;
  /** The commands that add the elements with these numbers. */
  fill(numbers: readonly number[]): readonly Words[];
  /** What those commands leave. */
  loaded(numbers: readonly number[]): Loaded;
  /** Each with the number of ways from a root to a leaf that it takes. `old` is the number of an element. */
  commands(old: number, next: number): readonly (readonly [Words, number])[];
  /** Logical bytes of an element. Redis takes about 100 for the member of a sorted set. */
  readonly maxBytes: number;
}

const kinds: readonly Kind[] = [
  {
    type: 'list',
    fill: (numbers) => [['RPUSH', 'key', ...numbers.map(member)]],
    loaded: (numbers) => ({
      type: ValueType.list,
      main: numbers.map((i) => ({ key: '', value: member(i) })),
      isAppended: true,
    }),
    commands: (old, next) => [
      [['LPUSH', 'key', member(next)], 1],
      [['RPOP', 'key'], 1],
      [['LINDEX', 'key', old], 1],
    ],
    maxBytes: 19,
  },
  {
    type: 'hash',
    fill: (numbers) => [['HSET', 'key', ...numbers.flatMap((i) => [member(i), i])]],
    loaded: (numbers) => ({
      type: ValueType.hash,
      main: sorted(numbers.map((i) => ({ key: member(i), value: `${i}` }))),
      isAppended: false,
    }),
    commands: (old, next) => [
      [['HSET', 'key', member(next), next], 1],
      [['HSET', 'key', member(old), next], 1],
    ],
    maxBytes: 45,
  },
  {
    type: 'sorted set',
    fill: (numbers) => [['ZADD', 'key', ...numbers.flatMap((i) => [score(i), member(i)])]],
    loaded: (numbers) => ({
      type: ValueType.zset,
      main: numbers
        .toSorted((a, b) => score(a) - score(b))
        .map((i) => ({ key: scoreBytes(score(i)) + member(i), value: '' })),
      side: sorted(numbers.map((i) => ({ key: member(i), value: scoreBytes(score(i)) }))),
      isAppended: false,
    }),
    commands: (old, next) => [
      [['ZADD', 'key', score(next), member(next)], 2],
      [['ZADD', 'key', score(next), member(old)], 3],
      [['ZRANK', 'key', member(old)], 2],
    ],
    maxBytes: 90,
  },
  {
    type: 'stream',
    fill: (numbers) => numbers.map((i) => ['XADD', 'key', `${i + 1}-0`, 'field', member(i)]),
    loaded: (numbers) => ({
      type: ValueType.stream,
      main: numbers.map((i) => ({ key: u64(i + 1) + u64(0), value: packFields(['field', member(i)], 0) })),
      meta: u64(numbers.length) + u64(0) + minId + u64(numbers.length),
      isAppended: true,
    }),
    commands: (_, next) => [[['XADD', 'key', `${next + 1}-0`, 'field', member(next)], 1]],
    maxBytes: 55,
  },
];

const samples = 300;
/** Commands add at most this many elements, the last ones. Adding a million would take minutes. */
const maxAdded = 30_000;

function filled({ fill, loaded }: Kind, size: number): RoundsOnStore {
  const rounds = new RoundsOnStore(new WasmStore(testOptions()));
  const first = Math.max(0, size - maxAdded);
  if (first > 0) rounds.load('key', loaded(Array.from({ length: first }, (_, i) => i)));
  for (let from = first; from < size; from += 2_500) {
    const numbers = Array.from({ length: Math.min(2_500, size - from) }, (_, i) => from + i);
    rounds.run({ kind: 'exec' as const, parts: fill(numbers).map((words) => words.map(String)) });
  }
  return rounds;
}

/** `levels`: of pages in a tree of that size. */
export function countCosts(size: number, levels: number): void {
  it.each(
    kinds,
  )(`a command on a $type of ${size} elements reads about one page per tree level, and logs only its changes`, (kind) => {
    const rounds = filled(kind, size);
    expect(rounds.bytes / size).toBeLessThan(kind.maxBytes);
    let [logged, allowed] = [0, 0];
    for (let i = 0; i < samples; i++) {
      for (const [words, ways] of kind.commands(score(i) % size, size + i)) {
        const ran = rounds.call(...words);
        // A split or a merge also reads neighbours, or looks whether a number is free.
        expect(ran.reads).toBeGreaterThan(0);
        expect(ran.reads).toBeLessThanOrEqual(ways * (levels + 4));
        expect(ran.changes.pages.length).toBeLessThanOrEqual(ways * (levels + 2));
        logged += ran.logged;
        if (ran.logged > 0) allowed += 100 + ways * (50 + 45 * levels);
      }
    }
    expect(logged).toBeLessThan(allowed);

    const expiring = kind.type === 'hash';
    const constant = [rounds.call('RENAME', 'key', 'other'), rounds.call('PEXPIRE', 'other', 1_000)];
    expect(constant.map(({ reply }) => reply)).toEqual([ok, 1]);
    if (expiring) rounds.wait(2_000);
    else constant.push(rounds.call('DEL', 'other'));
    for (const { reads, logged } of constant) expect([reads, logged < 300]).toEqual([0, true]);
    expect(rounds.call('EXISTS', 'other').reply).toBe(0);
    expect(rounds.bytes).toBeGreaterThan(size * 10);
    expect(Math.max(...rounds.freeTrash(100))).toBeLessThan(110);
    expect(rounds.bytes).toBe(0);
  });
}
