/** What the leader makes of a round, and that both stores make the same of any, however it is damaged. */
import { expect, it } from 'vitest';
import { onlyDeletes } from '../../../src/core/store/entry-operations.js';
import {
  type Effect,
  isRound,
  MAX_ROUND_BATCHES,
  onlyFrees,
  RoundWriter,
  readRound,
} from '../../../src/core/store/rounds.js';
import { EntryType, MAX_RECORD_BYTES } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { ROUND_VERSION } from '../../../src/shared/protocol/data-versions.js';
import { Dice } from './dice.js';
import { Harness, testOptions } from './harness.js';
import { atVersion, foreign, play, put, remove, retime, roundOf } from './rounds.js';

const session = { kind: 'session', number: 9, record: `\x01${'\0'.repeat(7)}\0\x0d\x02\0OK` } as const;

it("`readRound` decodes a round's base index, batches and results", () => {
  const { record } = roundOf(2 ** 40, [foreign(7), foreign(8)], [[put('a', '1')]], Uint8Array.of(1, 2, 3));
  expect(isRound(record)).toBe(true);
  expect(readRound(record)).toMatchObject({ base: 2 ** 40, origins: [foreign(7), foreign(8)] });
  expect([...readRound(record)!.results]).toEqual([1, 2, 3]);
});

it('RoundWriter throws instead of finishing a round that a store would refuse', () => {
  const writer = new RoundWriter(1);
  const large = [retime('a', MAX_RECORD_BYTES - writer.bytes - 20, 0)];
  expect([writer.fits(large, 0), writer.fits(large, 1)]).toEqual([true, false]);
  writer.request(large);
  expect(() => writer.finish(new Uint8Array(1))).toThrow(RangeError);
  expect(() => roundOf(1, [], [[put('a', '', 2 ** 53)]])).toThrow(RangeError);
  expect(() => roundOf(1, [], [[{ ...session, record: '' }]])).toThrow(RangeError);
  expect(() => roundOf(1, Array(MAX_ROUND_BATCHES + 1).fill(foreign(1)), [])).toThrow(RangeError);
});

it('a round counts as delete-only, and so is allowed on a full disk, only if it stores nothing', () => {
  const freeing: Effect[] = [{ kind: 'wipe' }, remove('a'), session];
  for (const effects of [[], freeing, [...freeing, put('a', '')], [retime('a', 1, 0)]]) {
    const expected = effects.length === 0 || effects === freeing;
    expect([onlyFrees(effects), onlyDeletes(roundOf(1, [foreign(1)], [effects]).record)]).toEqual([expected, expected]);
  }
});

it('shows every change of a round in the change feed', () => {
  const h = atVersion(new Harness(new WasmStore(testOptions(), 'debug')));
  play(h, [], [put('a', '1')], [put('a', '2')], [retime('a', 1, 99)], [remove('a')]);
  expect(h.send(h.open(), 'CHANGES AFTER 2 ""\n')).toMatchInlineSnapshot(`
    "{"revision":6,"changes":[["set","a","1",3],["set","a","2",4],["touch","a",null,5],["delete","a",null,6]]}
    "
  `);
});

function randomEffect(dice: Dice, timeMs: number): Effect {
  const key = `k${dice.below(12)}`;
  const deadline = dice.below(2) * (timeMs + dice.below(9));
  const kind = dice.below(40);
  if (kind < 2) return kind === 0 ? { kind: 'wipe' } : { ...session, number: 1 + dice.below(3) };
  if (kind < 10) return remove(key);
  if (kind < 20) return retime(key, dice.below(3), deadline);
  return put(key, 'v'.repeat(kind === 20 ? 40_000 : dice.below(3)), deadline);
}

it.each([1, 2, 3])('applies random and damaged rounds alike on both stores, seed %i', (seed) => {
  const dice = new Dice(seed);
  const both = [new WasmStore(testOptions(), 'debug'), new JsStore(testOptions())].map((store) => {
    const h = atVersion(new Harness(store), ROUND_VERSION);
    // A transaction keeps old versions.
    h.send(h.open(), 'BEGIN\n');
    return h;
  });
  const some = <T>(make: () => T) => Array.from({ length: dice.below(5) }, make);
  let own = both.map(({ store }) => store.sealBatch())[0]!;
  let decided = 0;
  for (let index = 2; index < 1_000; index++) {
    const other = foreign(both[0]!.store.sequenceOf(foreign(0).origin) + 1);
    const requests = some(() => some(() => randomEffect(dice, index)));
    const { record } = roundOf(index - 1, [other, own], requests, new Uint8Array(dice.below(4)));
    const payload = record.subarray(HEADER_BYTES);
    // Not the batches: a changed incarnation would end the origin for all later rounds.
    const at = dice.below(Math.min(payload.length, 300));
    if (dice.below(2) === 0 && (at < 24 || at >= 88)) payload[at]! ^= 1 << dice.below(8);
    const [kernel, twin] = both.map((h) => {
      h.commitPayload(payload, EntryType.round);
      h.applyAll();
      const { stateHash, revision, keys, logicalBytes } = h.store.stats();
      const records = h.store.keys('', '', 99, index + 2).map((key) => [key, h.store.read(key, index + 2)]);
      const events = h.takeEvents().flatMap(({ kind, arg }) => (arg > 0 ? `${kind}:${arg}` : []));
      return JSON.stringify([stateHash, revision, keys, logicalBytes, h.store.count(index + 2), records, events]);
    });
    expect(kernel).toBe(twin);
    if (both[0]!.store.sequenceOf(own.origin) < own.sequence) continue;
    decided++;
    own = both.map(({ store }) => store.sealBatch())[0]!;
  }
  expect(decided).toBeGreaterThan(500);
  expect(decided).toBeLessThan(950);
});
