/** Rounds, batches and the executor's reads (docs/internals/formats.md, "Payload of a round"). */
import { describe, expect, it } from 'vitest';
import { pageKey, trashEndKey, trashId } from '../../../src/core/store/collections.js';
import { type Effect, EffectCode, firstRevision } from '../../../src/core/store/rounds.js';
import { Outcome, sessionKey } from '../../../src/core/store/session-record.js';
import { EntryType, MAX_RECORD_BYTES, StoreEvent } from '../../../src/core/store/store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { messages } from '../../../src/shared/protocol/commands.js';
import { ROUND_VERSION } from '../../../src/shared/protocol/data-versions.js';
import type { MakeHarness } from './contract.js';
import type { Harness } from './harness.js';
import { join, operation, u32, u64 } from './payloads.js';
import { atVersion, chainOf, foreign, play, put, remove, retime, roundOf } from './rounds.js';
import { repliedTo, withAnswer, withReply } from './session-model.js';
import { load, take } from './snapshots.js';

const names = new Map<number, string>(Object.entries(StoreEvent).map(([name, kind]) => [kind, name]));
const events = (harness: Harness) => harness.takeEvents().map(({ kind, arg }) => `${names.get(kind)} ${arg}`);
const stored = ({ store }: Harness, key: string) => store.read(key, store.logTime)?.value;

export function roundContract(makePlain: MakeHarness): void {
  const make: MakeHarness = (options) => atVersion(makePlain(options), ROUND_VERSION);
  describe('rounds', () => {
    effects(make);
    admission(make, makePlain);
    malformed(make);
    batches(make, makePlain);
    sessions(make, makePlain);
    reads(make);
    chains((options) => atVersion(makePlain(options)), make);
  });
}

function chains(make: MakeHarness, makeOlder: MakeHarness): void {
  const apply = (h: Harness, entries: ReturnType<typeof chainOf>): void => {
    for (const entry of entries) {
      h.commit(entry, EntryType.round);
      h.applyAll();
    }
  };

  it('a chain becomes visible only at its last entry, with a single revision and log time', () => {
    const h = make();
    play(h, [], [put('brief', 'x'.repeat(50), h.logTime + 3)]);
    const [before, first] = [h.store.stats(), h.records.length + 1];
    const longer = { ...put('brief', 'x'.repeat(51)), old: 'x'.repeat(50) };
    const entries = chainOf(first - 1, [h.store.sealBatch()], [put('a', '1')], [put('b', '2')], [longer]);
    apply(h, entries.slice(0, -1));
    expect([stored(h, 'a'), h.store.applied, h.store.stats().stateHash, events(h)]).toEqual([
      undefined,
      before.applied,
      before.stateHash,
      [],
    ]);
    apply(h, entries.slice(-1));
    expect(['a', 'b', 'brief'].map((key) => h.store.revisionOf(key, 0))).toEqual(Array(3).fill(before.revision + 2));
    expect([stored(h, 'brief'), h.store.applied]).toEqual([longer.value, first + 3]);
    expect(events(h)).toEqual([`round ${first}`, 'applied 1']);
  });

  it.each([
    ['after another base', make, 1],
    ['below data version 8', makeOlder, 0],
  ])('the store skips every entry of a chain %s', (_, makeIt, behind) => {
    const h = makeIt();
    apply(h, chainOf(h.records.length - behind, [foreign(1)], [put('a', '1')], [put('b', '2')]));
    expect([h.store.stats().keys, h.store.applied]).toEqual([0, h.records.length]);
  });

  it('a snapshot can be loaded in the middle of a chain, and later entries still apply', () => {
    const [h, ahead] = [make(), make()];
    const entries = chainOf(1, [foreign(1)], [put('a', '1')], [put('b', '2')]);
    apply(h, entries.slice(0, -1));
    apply(ahead, entries);
    expect(load(h.store, take(ahead.store))).toBe('ok');
    play(ahead, [foreign(2)], [put('c', '3')]);
    h.stage(ahead.records.at(-1)!);
    h.applyAll();
    expect([stored(h, 'c'), h.store.stats().stateHash]).toEqual(['3', ahead.store.stats().stateHash]);
  });
}

function effects(make: MakeHarness): void {
  it('each writing request gets one revision, as `firstRevision` predicts', () => {
    const h = make();
    play(h, [foreign(1)], [put('gone', '', 3)]);
    const first = firstRevision(h.store, 3);
    play(h, [foreign(2)], [put('a', '1'), put('b', '\xff\0', 50)], [], [put('c', '3'), remove('a'), remove('none')]);
    expect(['a', 'b', 'c'].map((key) => h.store.read(key, 3))).toEqual([
      undefined,
      { type: 0, value: '\xff\0', revision: first, deadline: 50 },
      { type: 0, value: '3', revision: first + 1, deadline: 0 },
    ]);
    expect(h.store.stats()).toMatchObject({ revision: first + 1, keys: 2 });
  });

  it('a TTL change is logged without the value, and applies only if the stored value has the expected length', () => {
    const h = make();
    const value = 'v'.repeat(500_000);
    play(h, [], [put('a', value), put('b', 'x', 90), put('c', 'x')]);
    play(h, [], [retime('a', value.length, 70), retime('b', 1, 0), retime('c', 2, 70), retime('d', 0, 70)]);
    expect(h.records.at(-1)!.length).toBeLessThan(300);
    expect(['a', 'b', 'c', 'd'].map((key) => h.store.read(key, 3)?.deadline)).toEqual([70, 0, 0, undefined]);
    expect(stored(h, 'a')).toBe(value);
  });

  it('a wipe deletes the writes of earlier requests and of its own request', () => {
    const h = make();
    play(h, [foreign(1)], [put('a', '1')], [put('b', '1'), { kind: 'wipe' }, put('c', '1')]);
    expect(h.store.keys('', '', 9, 2)).toEqual(['c']);
    expect(h.store.sequenceOf(foreign(1).origin)).toBe(1);
  });

  it('are applied without checking the memory limit', () => {
    const h = make();
    h.commitLimit(1);
    play(h, [], [put('a', '1')]);
    expect(stored(h, 'a')).toBe('1');
  });

  it('a long round is published atomically, and only then is the host notified', () => {
    const h = make();
    play(h, [], [put('k0', 'old')]);
    const requests = Array.from({ length: 10_000 }, (_, i) => [put(`k${i}`, 'new')]);
    h.commit(roundOf(2, [h.store.sealBatch()], requests), EntryType.round);
    let slices = 0;
    for (; h.store.apply() === 'more' && h.store.applied === 2; slices++) {
      h.drain();
      expect([stored(h, 'k0'), h.store.count(2), h.store.keys('', '', 5, 2), h.events]).toEqual(['old', 1, ['k0'], []]);
    }
    h.applyAll();
    expect(slices).toBeGreaterThan(2);
    expect([h.store.count(3), events(h)]).toEqual([10_000, ['round 3', 'applied 1']]);
  });
}

function admission(make: MakeHarness, makePlain: MakeHarness): void {
  it('a round is a no-op unless it directly follows its base entry', () => {
    for (const base of [0, 2, 3]) {
      const h = make();
      const { stateHash, revision } = h.store.stats();
      h.commit(roundOf(base, [foreign(1)], [[put('a', '1')]]), EntryType.round);
      h.applyAll();
      expect(h.store.stats(), `base ${base}`).toMatchObject({ stateHash, revision, applied: 2 });
    }
  });

  it('a round is a no-op before data version 6', () => {
    const h = makePlain();
    play(h, [foreign(1)], [put('a', '1')]);
    expect(h.store.stats()).toMatchObject({ revision: 0, applied: 1 });
  });

  it("a round takes effect only if every batch is next in its origin's sequence", () => {
    const h = make();
    play(h, [foreign(1, 2), foreign(1, 1, 98), foreign(2, 2)]);
    const { stateHash } = h.store.stats();
    for (const wrong of [
      foreign(1, 1, 98),
      foreign(3, 1, 98),
      foreign(3, 2),
      foreign(5, 2),
      foreign(1),
      foreign(2, 3),
    ]) {
      play(h, [foreign(3, 2), wrong], [put('a', '1')]);
    }
    expect(h.store.stats().stateHash).toBe(stateHash);
    const sequences = [1, 2, 3].map((starts) => h.store.sequenceOf(foreign(0, starts).origin));
    expect(sequences).toEqual([Number.POSITIVE_INFINITY, 2, 0]);
    play(h, [foreign(3, 2), foreign(1, 3)], [put('a', '1')]);
    expect(stored(h, 'a')).toBe('1');
  });
}

function malformed(make: MakeHarness): void {
  const payload = (last: Uint8Array, head = [0, 16 + last.length, 0, 0]) =>
    join(u64(1n), u32(...head), operation(1, 'a', '1', 1), last);
  const nothing = new Uint8Array(0);
  const session = `s\x01${'\0'.repeat(7)}`;
  const cases: Readonly<Record<string, Uint8Array>> = {
    'a short head': u64(1n),
    'an unknown flag of the round': payload(nothing, [0, 16, 0, 2]),
    'missing results': payload(nothing, [0, 16, 1, 0]),
    'lengths that wrap around': payload(nothing, [0, 20, 2 ** 32 - 4, 0]),
    'too many batches': payload(nothing, [2 ** 27, 16, 0, 0]),
    'a part of an effect': payload(u32(1, 0)),
    'a key beyond the end': payload(u32(1, 2 ** 32 - 1, 1)),
    'an unknown effect': payload(operation(9, pageKey(trashId, 0))),
    'an unknown flag': payload(operation(1, 'a', '', 16)),
    'an unknown type': payload(join(u32(1 + (6 << 16), 0, 0))),
    'a typed deletion': payload(join(u32(2 + (1 << 16), 0, 0))),
    'a splice without its lengths': payload(operation(1, 'a', u32(0, 0), 2)),
    'a splice that keeps more than there is': payload(operation(1, 'a', u32(5, 2 ** 32 - 1, 2), 2)),
    'a splice that keeps too much': payload(operation(1, 'a', u32(2 ** 25, 2 ** 24, 2 ** 24), 2)),
    'a short key of a page': payload(operation(6, trashId)),
    'a page with a deadline': payload(join(operation(6, pageKey(trashId, 0), '', 8), u64(5n))),
    'a write of the end of the trash': payload(operation(6, trashEndKey, u32(1))),
    'a deletion of the end of the trash': payload(operation(7, trashEndKey)),
    'a deadline of 0': payload(join(operation(1, 'a', '', 8), u64(0n))),
    'a deadline of 2^53': payload(join(operation(1, 'a', '', 8), u64(2n ** 53n))),
    'a delete with a value': payload(operation(2, 'a', 'v')),
    'a wipe inside a request': payload(operation(3, '')),
    'a kept value without a length': payload(operation(4, 'a')),
    'too many kept bytes': payload(operation(4, 'a', u32(MAX_RECORD_BYTES - HEADER_BYTES - 59))),
    'a session with another key': payload(operation(5, 'version', u64(1n))),
    'a session whose line is cut short': payload(operation(5, session, join(u64(1n), Uint8Array.of(0, 13, 1, 0)))),
    'a session whose line is too long': payload(
      operation(5, session, join(u64(1n), Uint8Array.of(0, 13, 1, 4), new Uint8Array(1_025))),
    ),
  };
  const revisionAfter = (bytes: Uint8Array) => {
    const h = make();
    h.commitPayload(bytes, EntryType.round);
    h.applyAll();
    return h.store.stats().revision;
  };
  it('the valid rounds on which the malformed test cases are based are accepted', () => {
    expect(revisionAfter(payload(operation(5, session, join(u64(1n), Uint8Array.of(0, 13, 0, 0)))))).toBe(3);
    expect(revisionAfter(payload(operation(4, 'a', u32(MAX_RECORD_BYTES - HEADER_BYTES - 60))))).toBe(3);
  });
  it.each(Object.keys(cases))('a round is a no-op with %s', (name) => expect(revisionAfter(cases[name]!)).toBe(1));
}

function batches(make: MakeHarness, makePlain: MakeHarness): void {
  it('batches and entries share one sequence counter, and sequence gaps are reported for both', () => {
    const h = make();
    const slot = h.open();
    const first = h.store.sealBatch();
    h.feed(slot, 'SET a 1\n');
    h.ingest();
    const entry = h.sealEntry()!;
    const later = [h.store.sealBatch(), h.store.sealBatch()];
    h.commit(entry);
    h.commit(roundOf(1, [first], []), EntryType.round);
    play(h, [first]);
    play(h, [first]);
    h.commit(entry);
    play(h, [later[0]!, foreign(1), later[1]!]);
    play(h, [foreign(2)]);
    expect(events(h).join()).toBe('gap 2,gap 1,round 4,applied 1,applied 2,round 7,applied 3,applied 4');
    expect(h.take(slot)).toBe('OK\n');
  });

  it('an abandoned batch is reported as applied only once, whether its empty replacement or its round comes first', () => {
    const h = make();
    const [first, second] = [h.store.sealBatch(), h.store.sealBatch()];
    h.commit(h.store.giveUp(1, 'timeout', true));
    play(h, [first], [put('a', '1')]);
    const replacement = h.store.giveUp(2, 'timeout', true);
    play(h, [second], [put('b', '1')]);
    h.commit(replacement);
    h.applyAll();
    expect([events(h), h.store.keys('', '', 9, 5)]).toEqual([['applied 1', 'round 4', 'applied 2'], ['b']]);
  });

  it('loading a snapshot reports the batches that it covers as applied', () => {
    const [h, other] = [makePlain(), make({ identity: new Uint8Array(16) })];
    const [first] = [h.store.sealBatch(), h.store.sealBatch()];
    play(other, [first], [put('a', '1')]);
    expect(load(h.store, take(other.store))).toBe('ok');
    h.drain();
    expect([events(h), stored(h, 'a')]).toEqual([['applied 1'], '1']);
    h.store.loadBegin();
    expect(h.store.loading).toBe(true);
    expect(() => h.store.read('a', 2)).toThrow(/load/);
  });
}

function sessions(make: MakeHarness, makePlain: MakeHarness): void {
  /** Registers a session, and notes the replies to its first sequences in a round. */
  const sessionWith = (h: Harness, replies: readonly string[]) => {
    const slot = h.open();
    const session = Number(/\d+/.exec(h.send(slot, 'SESSION\n')));
    let record = h.store.session(session, h.logTime)!;
    const requests = replies.map((line, i): Effect[] => {
      const command = { session, sequence: i + 1, lowest: 0, ordered: true };
      expect(repliedTo(record, command)).toBeUndefined();
      record = withReply(record, command, line);
      return [{ kind: 'session', number: session, record }];
    });
    play(h, [], ...requests);
    return { slot, session };
  };

  it('a retry gets a stored reply of up to 1 KiB, or "lost" for a longer reply, even after a snapshot', () => {
    const h = make();
    const kept = `"${'x'.repeat(1_022)}"`;
    const { slot, session } = sessionWith(h, [kept, `${kept} `, '[1]']);
    const expected = [kept, messages.replyLost, '[1]', '(integer) 1'];
    const again = 'SEQ 1 DEL n\nSEQ 2 DEL n\nSEQ 3 DEL n\nSEQ 4 INCR n\n';
    expect(h.send(slot, again)).toBe(`${expected.join('\n')}\n`);
    const other = makePlain({ identity: new Uint8Array(16) });
    expect(load(other.store, take(h.store))).toBe('ok');
    const record = other.store.session(session, h.logTime);
    const repeated = [1, 2, 3, 4].map((sequence) =>
      repliedTo(record, { session, sequence, lowest: 0, ordered: false }),
    );
    expect(repeated).toEqual(expected);
    expect(other.store.session(session, h.logTime + 3_600_000)).toBeUndefined();
  });

  it('a session stores up to 16 KiB of long replies, and FROM frees that space', () => {
    const h = make();
    const [long, short] = ['1'.repeat(1_024), '2'.repeat(63)];
    const { slot, session } = sessionWith(h, [...Array<string>(16).fill(long), `${short}2`, short]);
    expect(h.send(slot, 'SEQ 16 DEL n\nSEQ 17 DEL n\nSEQ 18 DEL n\n')).toBe(
      `${long}\n${messages.replyLost}\n${short}\n`,
    );
    const command = { session, sequence: 19, lowest: 2, ordered: false };
    expect(repliedTo(withReply(h.store.session(session, h.logTime)!, command, long), command)).toBe(long);
  });

  it("a round's session record is rejected if its long replies exceed their size limit", () => {
    const h = make();
    const { session } = sessionWith(h, Array<string>(16).fill('1'.repeat(1_024)));
    const full = h.store.session(session, h.logTime)!;
    const command = { session, sequence: 17, lowest: 0, ordered: false };
    const line = (length: number) =>
      withAnswer(full, command, {
        outcome: Outcome.line,
        data: `${String.fromCharCode(length)}\0${'2'.repeat(length)}`,
      });
    // The writer refuses a bad record, so this changes the code and flags of a put.
    const after = (record: string) => {
      const round = roundOf(h.records.length, [], [[put(sessionKey(session), record)]]);
      const payload = round.record.subarray(HEADER_BYTES);
      payload.set([EffectCode.session, 0], 24);
      h.commitPayload(payload, EntryType.round);
      h.applyAll();
      return h.store.session(session, h.logTime);
    };
    expect(after(line(64))).toBe(full);
    expect(after(line(63))).toBe(line(63));
  });

  it('a round logs a session record only once, and a maximum-size record still accepts SEQ commands', () => {
    const h = make();
    const { slot } = sessionWith(h, [
      ...Array<string>(16).fill('1'.repeat(1_024)),
      ...Array<string>(184).fill('1'.repeat(63)),
    ]);
    expect(h.records.at(-1)!.length).toBeLessThan(30_000);
    const more = Array.from({ length: 56 }, (_, i) => `SEQ ${201 + i} SET a 1\n`);
    expect(h.send(slot, more.join(''))).toBe('OK\n'.repeat(56));
  });
}

function reads(make: MakeHarness): void {
  it('the executor can read, list and count as of a time later than log time', () => {
    const h = make();
    const keys = Array.from({ length: 3_000 }, (_, i) => `k${String(i).padStart(4, '0')}`);
    play(h, [], [put('', 'e'), put('\xff', 'f'), ...keys.map((key, i) => put(key, '', i % 1_500 === 7 ? 0 : 100))]);
    const { store } = h;
    expect([store.count(99), store.count(100)]).toEqual([3_002, 4]);
    expect([store.read('k0000', 99)?.value, store.read('k0000', 100)]).toEqual(['', undefined]);
    expect(store.keys('k', 'l', 5_000, 99)).toEqual(keys);
    expect(store.keys('k0010', 'k0013', 9, 99)).toEqual(keys.slice(10, 13));
    expect(store.keys('k0010', '', 2, 99)).toEqual(keys.slice(10, 12));
    expect(store.keys('', '', 9, 100)).toEqual(['', 'k0007', 'k1507', '\xff']);
    expect(store.read('k'.repeat(70_000), 99)).toBeUndefined();
    expect(store.keys('k'.repeat(70_000), '', 9, 99)).toEqual(['\xff']);
  });
}
