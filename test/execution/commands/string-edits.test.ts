import assert from 'node:assert/strict';
import fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { WasmKeys } from '../../../src/core/store/wasm-keys.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import { runRequest } from '../../../src/execution/executor/run-request.js';
import { differenceOf, Rope } from '../../../src/shared/base/rope.js';
import { spillAll, testOptions } from '../../core/store/harness.js';
import { RoundsOnStore } from './collections/rounds-on-store.js';

describe('a rope', () => {
  const size = fc.oneof(fc.nat(3), fc.nat(5_000), fc.constantFrom(511, 512, 513, 1_024, 2_048, 4_096));
  const textOf = (length: number, seed: number) => ''.padEnd(length, `text${seed % 3}`);

  it('every version of a rope behaves like a plain string when edited, sliced and compared', () => {
    const property = fc.property(size, fc.array(fc.tuple(fc.nat(), fc.nat(), size, size)), (first, edits) => {
      const ropes = [new Rope(textOf(first, 0)), new Rope(textOf(first, 1))];
      for (const [a, b, at, length] of edits) {
        const [old, other, bytes] = [ropes[a % ropes.length]!, ropes[b % ropes.length]!, textOf(length, b)];
        const rope = old.with(at, bytes);
        ropes.push(rope);
        assert.equal(rope.text, old.text.slice(0, at).padEnd(at, '\0') + bytes + old.text.slice(at + length));
        assert.equal(other.slice(at, length), other.text.slice(at, length));
        const { prefix, suffix, text } = rope.differenceFrom(other);
        assert.equal(other.text.slice(0, prefix) + text + other.text.slice(other.text.length - suffix), rope.text);
        const least = differenceOf(rope.text, other.text);
        assert.deepEqual([prefix, suffix], [least.prefix, rope.text.length === other.text.length ? least.suffix : 0]);
      }
    });
    fc.assert(property, { numRuns: 1_000 });
  });
});

describe('a round on a string of 1 MB', () => {
  it.each([
    'SETBIT key # 1',
    'BITFIELD key INCRBY u8 # 1 GET u8 7999000',
    'SETRANGE key # abc',
    'APPEND key #',
  ])('copies the string only once for a whole batch of %s', (line) => {
    const [rounds, single] = [0, 1].map(() => new RoundsOnStore(new WasmStore(testOptions())));
    for (const each of [rounds!, single!]) each.call('SETRANGE', 'key', 999_999, 'x');
    const programs = Array.from({ length: 8 }, (_, i) => line.replace('#', String(i * 100_003)).split(' '));
    const reads = vi.spyOn(rounds!.store, 'read');
    const budget = new Budget(Number.POSITIVE_INFINITY);
    rounds!.round(0, (keyspace) =>
      programs.map((program) => {
        const outcome = runRequest({ program, permissions: 'all' }, keyspace, budget);
        assert(outcome.kind === 'done');
        for (const { difference } of outcome.changes.effects) expect(difference?.text.length).toBeLessThan(8);
        return outcome.changes;
      }),
    );
    expect(reads).toHaveBeenCalledTimes(1);
    expect(budget.steps).toBeLessThan(2_000);
    for (const program of programs) single!.run(program);
    assert(rounds!.call('GET', 'key').reply === single!.call('GET', 'key').reply);
  });

  it.each([
    ['GETBIT key 4000001', 1],
    ['GETBIT key 8000000', 0],
    ['SETBIT key 4000001 1', 1],
    ['BITFIELD_RO key GET u8 #500000 GET u16 #499999', [97n, 120n]],
    ['BITCOUNT key 499999 500001', 6],
    ['BITPOS key 1 499990', 4_000_001],
    ['GETRANGE key 500000 500002', 'abc'],
    ['GETRANGE key -1 2000000', 'x'],
    ['STRLEN key', 1_000_000],
  ])('copies only the part that %s reads', (line, reply) => {
    const rounds = new RoundsOnStore(new WasmStore(testOptions()));
    rounds.call('SETRANGE', 'key', 999_999, 'x');
    rounds.call('SETRANGE', 'key', 500_000, 'abc');
    const { mock } = vi.spyOn(WasmKeys.prototype, 'text').mockClear();
    expect(rounds.run(line.split(' ')).reply).toEqual(reply);
    expect(mock.calls.reduce((sum, [, length]) => sum + length, 0)).toBeLessThan(20_000);
  });

  it('reads a part of a spilled string', () => {
    const rounds = new RoundsOnStore(new WasmStore({ ...testOptions(), arenas: spillAll }));
    rounds.call('SETRANGE', 'key', 5_000, 'abc');
    expect(rounds.store.stats().arenaBytes).toBeGreaterThan(5_000);
    expect(rounds.call('GETRANGE', 'key', 5_001, 5_009).reply).toBe('bc');
  });

  it('reads a part from the write buffer once the round has written the string', () => {
    const rounds = new RoundsOnStore(new WasmStore(testOptions()));
    rounds.call('SETRANGE', 'key', 999_999, 'x');
    const keyspace = rounds.keyspace();
    const replies = ['GETBIT key 800', 'SETBIT key 800 1', 'GETBIT key 800'].map((line) =>
      runRequest({ program: line.split(' '), permissions: 'all' }, keyspace, new Budget(Number.POSITIVE_INFINITY)),
    );
    expect(replies).toMatchObject([{ reply: 0 }, { reply: 0 }, { reply: 1 }]);
  });
});
