/** Collections in both stores at once, and what only the kernel has for them: reserved memory and the change feed. */
import { describe, expect, it } from 'vitest';
import type { BackupHeader } from '../../../src/core/replica/backup/file.js';
import { withStateCheck } from '../../../src/core/replica/backup/records.js';
import { rewrite } from '../../../src/core/replica/restore/rewrite.js';
import { noPages, pageKey, trashEndKey, trashId, type ValueType } from '../../../src/core/store/collections.js';
import { onlyDeletes } from '../../../src/core/store/entry-operations.js';
import { type Effect, effectBytes, RoundWriter } from '../../../src/core/store/rounds.js';
import { EntryType } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { Dice } from './dice.js';
import { Harness, spillAll, testOptions } from './harness.js';
import { Pair } from './pair.js';
import { commit, configPayload, dataPayload, del, joinAll, peer, persist, set, setFor, u64 } from './payloads.js';
import { RandomSteps } from './random-steps.js';
import { atVersion, head, page, play, put, remove, retime, roundOf } from './rounds.js';
import { load, type Taken, take } from './snapshots.js';

/** Where the kernel's heap begins, in pages of memory. */
const HEAP_BEGINS = 608;
const idOf = (n: number) => String(n).padStart(8, '#');

/** Random entries on few keys and pages, for both stores. */
class Workload {
  readonly pair: Pair;
  private readonly dice: Dice;
  private readonly steps: RandomSteps;
  private readonly types: number;
  private sequence = 0;

  constructor(dice: Dice, pair: Pair, version: bigint) {
    this.dice = dice;
    this.pair = pair;
    this.types = version < 8n ? 6 : 7;
    this.steps = new RandomSteps(dice, this.key, this.text);
    this.steps.atomics = true;
    pair.commitPayload(configPayload({ key: 'version', value: u64(version) }), EntryType.config, 'version');
    pair.commitPayload(configPayload({ key: 'limit', value: u64(30_000n) }), EntryType.config, 'limit');
  }

  private readonly page = () => pageKey(this.dice.of(idOf(1), trashId), this.dice.below(9));
  private readonly key = () => (this.dice.once(12) ? this.page() : `k${this.dice.below(12)}`);
  private readonly text = () => this.dice.of('a', '\xff').repeat(this.dice.below(this.dice.of(3, 60, 60, 9_000)));

  /** A new value, and the old one: mostly that of the record. */
  private edit(found: string | undefined, fresh: string): { value: string; old?: string } {
    const { dice } = this;
    if (found === undefined || dice.once(3)) return { value: fresh };
    const at = dice.below(found.length + 1);
    const value = found.slice(0, at) + 'new'.repeat(dice.below(3)) + found.slice(at + dice.below(20));
    return { value, old: dice.once(9) ? `${found}?` : found };
  }

  private effect(): Effect {
    const { dice, pair } = this;
    const store = pair.stores[0]!;
    if (dice.once(3)) {
      const key = this.page();
      // The length of a large string.
      if (key === pageKey(idOf(1), 0)) return page(key, pageKey('', dice.below(dice.of(3, 200))));
      return dice.once(4) ? page(key, null) : { kind: 'page', key, ...this.edit(store.page(key), this.text()) };
    }
    const [key, keepsPages] = [this.key(), dice.once(6)];
    const found = store.read(key, store.logTime)?.value;
    const deadline = dice.once(3) ? pair.logTime + 1 + dice.below(9) : 0;
    if (dice.once(200)) return { kind: 'wipe' };
    if (dice.once(8)) return { kind: 'delete', key, keepsPages };
    if (dice.once(8)) return retime(key, found?.length ?? 0, deadline);
    const fresh = dice.of('', noPages, idOf(1), idOf(dice.below(99))) + this.text();
    return {
      kind: 'put',
      key,
      deadline,
      keepsPages,
      type: dice.below(this.types) as ValueType,
      ...this.edit(found, fresh),
    };
  }

  round(): void {
    const { dice, pair } = this;
    const requests = dice.many(1, 3, () => dice.many(1, 5, () => this.effect()));
    const payload = roundOf(pair.records.length, [], requests).record.subarray(HEADER_BYTES);
    if (dice.once(4)) payload[dice.below(Math.min(payload.length, 100))]! ^= 1 << dice.below(8);
    pair.commitPayload(payload, EntryType.round, 'round');
  }

  data(): void {
    const { dice, steps, key, text } = this;
    steps.logTime = this.pair.logTime;
    steps.wipes = dice.once(8);
    const write = () => dice.of(set(key(), text()), del(key()), setFor(key(), text(), 3));
    const keepsType = () => set(key(), idOf(dice.below(3)) + text(), 32);
    const commands = dice.many(1, 3, () =>
      dice.of<() => Uint8Array>(
        write,
        () => persist(key()),
        () => commit([], ...dice.many(1, 4, () => dice.of(write, keepsType)())),
        () => steps.step(),
        () => steps.list(),
        () => steps.atomic(),
      )(),
    );
    this.pair.commitPayload(dataPayload(peer, ++this.sequence, commands.length, ...commands), EntryType.data, 'data');
  }
}

describe('both stores', () => {
  const seeds = Array.from({ length: Number(process.env.COLLECTION_SEEDS ?? 3) }, (_, i) => i + 1);

  it.each(seeds)('have the same heads, pages and trash after random entries, seed %i', (seed) => {
    const dice = new Dice(seed);
    const make = (n: number) =>
      new Pair(
        new JsStore(testOptions(n)),
        new WasmStore({ ...testOptions(n), arenas: seed % 2 === 0 ? spillAll : undefined }, 'debug', HEAP_BEGINS + 420),
      );
    const pair = make(1);
    const work = new Workload(dice, pair, BigInt(6 + (seed % 3)));
    let taken: Taken[] | undefined;
    const ends = new Set<string | undefined>();
    for (let i = 0; i < 700; i++) {
      if (dice.once(2)) work.round();
      else work.data();
      if (dice.once(3)) continue;
      pair.apply();
      ends.add(pair.stores[0]!.page(trashEndKey));
      for (const store of pair.stores) store.sweep();
      if (pair.inSnapshot) taken = pair.snapshotNext(4_000) ?? taken;
      else if (dice.once(30)) pair.snapshotBegin();
      if (dice.once(20)) pair.compare();
    }
    pair.apply();
    expect(ends.size).toBeGreaterThan(15);
    const other = make(2);
    const { applied } = taken![0]!.state;
    other.load(taken!, pair.records.slice(0, applied));
    other.follow(pair.records.slice(applied), pair.logTime);
    expect(other.holds()).toBe(pair.holds());
  });
});

describe('the kernel', () => {
  const kernel = (pages?: number) => atVersion(new Harness(new WasmStore(testOptions(), 'debug', pages)));
  const keys = Array.from({ length: 1_000 }, (_, i) => `k${i}`);
  /** 20 MB of heads, written 1 MB at a time. */
  const withHeads = (pages: number) => {
    const h = kernel(HEAP_BEGINS + pages);
    const heads = keys.map((key, i) => head(key, idOf(i).padEnd(20_000), 1_000));
    for (let i = 0; i < heads.length; i += 50) play(h, [], heads.slice(i, i + 50));
    return h;
  };
  const outcomeOf = ({ store }: Harness) => {
    for (;;) {
      const outcome = store.apply();
      if (outcome !== 'more') return outcome;
    }
  };
  const data = (h: Harness, operations: Uint8Array[]) =>
    h.commitPayload(dataPayload(peer, 1, operations.length, joinAll(operations)));

  it.each<[string, (h: Harness) => void]>([
    [
      'DELs',
      (h) =>
        data(
          h,
          keys.map((key) => del(key)),
        ),
    ],
    ['a round', (h) => h.commit(roundOf(h.records.length, [], [keys.map(remove)]), EntryType.round)],
    [
      'expiry',
      (h) => {
        h.logTime = 1_000;
        h.commitPayload(new Uint8Array(0), EntryType.noop);
      },
    ],
  ])('creates the trash records for %s, whether or not they fit in memory alongside the heads', (_, drop) => {
    const [tight, roomy] = [withHeads(720), withHeads(1_600)];
    for (const h of [tight, roomy]) {
      drop(h);
      expect([outcomeOf(h), h.store.stats().keys]).toEqual(['done', 0]);
      expect(h.store.page(pageKey(trashId, keys.length - 1))).toHaveLength(20_000);
    }
    expect([tight, roomy].map(({ store }) => (store as WasmStore).exclusiveEntries)).toEqual([1, 0]);
  });

  it('reserves only 25% extra for trash, so a small heap can delete 10,000 typical collections', () => {
    // The heads fill 220 pages of memory, and so does their trash.
    const h = kernel(HEAP_BEGINS + 870);
    const many = Array.from({ length: 10_000 }, (_, i) => head(`k${i}`, idOf(i).padEnd(1_230)));
    for (let i = 0; i < many.length; i += 1_000) play(h, [], many.slice(i, i + 1_000));
    data(
      h,
      many.map(({ key }) => del(key)),
    );
    expect([outcomeOf(h), h.store.stats().keys]).toEqual(['done', 0]);
  });

  it('reserves little memory for trash when an entry overwrites no collection', () => {
    const h = withHeads(720);
    data(
      h,
      keys.map((key) => set(`other ${key}`, '')),
    );
    expect([outcomeOf(h), h.store.stats().keys]).toEqual(['done', 2 * keys.length]);
  });

  it('grows its hash table to hold the trash records of expiring collections', () => {
    const h = kernel();
    play(
      h,
      [],
      Array.from({ length: 5_500 }, (_, i) => head(`k${i}`, idOf(i), 9)),
    );
    // The snapshot keeps the heads' slots in use.
    h.store.snapshotBegin();
    h.logTime = 9;
    while (h.store.earliestDeadline !== undefined) play(h, []);
    expect(h.store.page(pageKey(trashId, 5_499))).toHaveLength(8);
  });

  it('frees the memory of collection pages after a wipe', () => {
    const h = kernel();
    const before = h.store.stats().usedBytes;
    play(
      h,
      [],
      keys.map((_, i) => page(pageKey(idOf(1), i), 'p'.repeat(1_000))),
    );
    expect(h.store.stats().usedBytes - before).toBeGreaterThan(1_000_000);
    play(h, [], [{ kind: 'wipe' }]);
    while (h.store.sweep());
    expect(h.store.stats().usedBytes - before).toBeLessThan(10_000);
  });

  it('shows collections in the change feed, and distinguishes a TTL change from a content change', () => {
    const h = kernel();
    const same = head('h', idOf(1), 90);
    const requests = [[same, page(pageKey(idOf(1), 0), '')], [same], [retime('h', 8, 99)], [put('h', idOf(1), 99)]];
    play(h, [], ...requests);
    expect(JSON.parse(h.send(h.open(), 'CHANGES AFTER 2 ""\n')).changes).toEqual([
      ['modify', 'h', 'hash', 3],
      ['modify', 'h', 'hash', 4],
      ['touch', 'h', null, 5],
      ['set', 'h', idOf(1), 6],
    ]);
  });

  it('keeps collections intact through backup verification and restore', async () => {
    const h = kernel();
    play(h, [], [head('h', idOf(1)), head('g', idOf(2)), page(pageKey(idOf(1), 0), 'page')], [remove('g')]);
    const changes = { revision: 99, logTimeMs: 99, limitBytes: 0, drops: () => true, adds: [] };
    const { state, chunks } = rewrite(h.store, changes);
    async function* copies() {
      for (const chunk of chunks) yield Uint8Array.from(chunk);
    }
    const backup = withStateCheck({ header: { state } as BackupHeader, chunks: copies() }, 'backup');
    const taken: Taken = { state, chunks: [] };
    for await (const chunk of backup.chunks) taken.chunks.push(chunk);
    const store = new JsStore(testOptions(2));
    expect(load(store, taken)).toBe('ok');
    expect([store.read('h', 99), take(store).state.keys]).toEqual([h.store.read('h', 99), 1]);
    expect([store.page(pageKey(idOf(1), 0)), store.page(pageKey(trashId, 0))]).toEqual(['page', idOf(2)]);
  });
});

describe('RoundWriter', () => {
  it('marks a round as allowed on a full disk only if all its requests free space', () => {
    const accepted = (...frees: (boolean | undefined)[]) => {
      const writer = new RoundWriter(1);
      for (const flag of frees) writer.request([head('h', idOf(1))], flag);
      return onlyDeletes(writer.finish(new Uint8Array(0)).record);
    };
    expect([accepted(true, true), accepted(false, true), accepted(undefined)]).toEqual([true, false, false]);
  });

  it('logs only the changed byte of a value, at any offset, and stays within `effectBytes`', () => {
    const old = 'v'.repeat(300);
    for (let at = 0; at < old.length; at++) {
      const effects = [{ ...put('key', `${old.slice(0, at)}x${old.slice(at + 1)}`), old }];
      const writer = new RoundWriter(1);
      const empty = writer.bytes;
      writer.request(effects);
      expect(writer.bytes - empty).toBeLessThanOrEqual(effectBytes(effects));
      expect(writer.finish(new Uint8Array(0)).record.length - empty).toBe(12 + 3 + 12 + 1);
    }
  });
});
