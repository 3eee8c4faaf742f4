/** The memory limit from data version 7 on: the reserve above it, and trash. */
import { describe, expect, test } from 'vitest';
import { EntryType } from '../../../src/core/store/store.js';
import type { MakeHarness } from './contract.js';
import type { Harness } from './harness.js';
import { commit, configPayload, dataPayload, del, joinAll, operation, peer, session, set, u64 } from './payloads.js';
import { head, play } from './rounds.js';
import { load, take } from './snapshots.js';
import { atomic, list, step } from './steps.js';

const LIMIT = 10_000;
const QUARTER = 65_536;

function configure(h: Harness, key: string, value: number): void {
  h.commitPayload(configPayload({ key, value: u64(BigInt(value)) }), EntryType.config);
  h.applyAll();
}

/** Applies commands in an entry of a peer. Returns the logical bytes after it. */
function apply(h: Harness, ...commands: readonly Uint8Array[]): number {
  h.commitPayload(dataPayload({ ...peer, starts: h.records.length }, 1, commands.length, joinAll(commands)));
  h.applyAll();
  return h.store.stats().logicalBytes;
}

const many = (make: (n: number) => Uint8Array, count = 1_000) => Array.from({ length: count }, (_, n) => make(n));
const lock = (n: number) => atomic([`lock${n}`, { does: { stamp: 'v'.repeat(300) }, deadline: { ttl: 1e6 } }]);

/** A store whose limit is just what it holds: a collection with pages, and an origin. */
function full(make: MakeHarness, version: number): { h: Harness; used: number } {
  const h = make();
  configure(h, 'version', version);
  configure(h, 'limit', 0);
  play(h, [], [head('h', 'id......'.padEnd(LIMIT, '#'))]);
  const used = apply(h);
  configure(h, 'limit', used);
  return { h, used };
}

function fillWithSessions(h: Harness): number {
  for (let n = 0; n < 5; n++) apply(h, ...many(() => session()));
  return h.store.stats().logicalBytes;
}

export function reserveContract(make: MakeHarness): void {
  describe('the reserve above the memory limit', () => reserveTests(make));
  describe('trash at the memory limit', () => trashTests(make));
  describe('the resident limit', () => residentTests(make));
}

function residentTests(make: MakeHarness): void {
  const long = 'v'.repeat(5_000);
  const tooMany = /^ERR out-of-memory there are too many keys, and a higher memory limit does not help.*\n$/;

  /** A store whose resident limit is just what it holds. */
  function crowded() {
    const h = make();
    configure(h, 'version', 12);
    configure(h, 'heap', 0);
    apply(h);
    const client = h.open();
    h.send(client, `SET large ${long}\nSET tiny 1\n`);
    const resident = h.store.stats().residentBytes;
    configure(h, 'heap', resident);
    return { h, resident, send: (lines: string) => h.send(client, lines) };
  }

  test.each([
    [4, 0, 64],
    [4, 20, 80],
    [4, 21, 96],
    [4, 2 ** 20, 96],
    [4, 2 ** 20 + 1, 17 * 65_536 + 16],
    [17, 900, 112],
    [22_000, 50_000, 22_544],
  ])('counts a key of %i bytes with a value of %i bytes as %i resident bytes', (keyLength, valueLength, size) => {
    const h = make();
    apply(h);
    const before = h.store.stats().residentBytes;
    apply(h, set('k'.repeat(keyLength), 'v'.repeat(valueLength)));
    expect(h.store.stats().residentBytes - before).toBe(size);
    apply(h, del('k'.repeat(keyLength)));
    expect(h.store.stats().residentBytes).toBe(before);
  });

  test('refuses new keys, but lets large values grow and shrink, and deletions make space', () => {
    const { send } = crowded();
    for (const line of ['SET new 1', 'INCR new', `SET tiny ${long}`, `CAS tiny 1 ${long}`])
      expect(send(`${line}\n`), line).toMatch(tooMany);
    expect(send(`SET large ${long}${long}\nSET large 1\nDEL tiny\nSET new 1\n`)).toBe('OK\nOK\n(integer) 1\nOK\n');
  });

  test.each([
    ['COMMIT', (n: number) => commit([], del('large'), ...many((i) => set(`k${i}`, ''), n))],
    [
      'EXEC',
      (n: number) =>
        list([], step('large', { does: 'delete' }), ...many((i) => step(`k${i}`, { does: { put: '' } }), n)),
    ],
  ])("counts only the key's size as freed when a large value is deleted in %s", (_, swap) => {
    const { h } = crowded();
    const used = apply(h);
    expect(apply(h, swap(2))).toBe(used);
    expect(apply(h, swap(1))).toBeLessThan(used);
  });

  test('sessions can exceed the resident limit only by a fixed reserve, even after a snapshot load', () => {
    const { h, resident, send } = crowded();
    configure(h, 'excess', 1e9);
    send('SESSION\n');
    expect(send('SEQ 1 SET new 1\n')).toMatch(tooMany);
    expect(send('SEQ 1 SET new 1\n')).toMatch(tooMany);
    const other = make();
    expect(load(other.store, take(h.store))).toBe('ok');
    other.records.push(...h.records);
    for (const each of [h, other]) {
      fillWithSessions(each);
      expect(resident + 4 * QUARTER - each.store.stats().residentBytes).toSatisfy(
        (left: number) => left >= 0 && left < 80,
      );
    }
  });
}

function reserveTests(make: MakeHarness): void {
  test('lets a new client open a session and delete, but not store data', () => {
    const { h } = full(make, 7);
    const c = h.open();
    expect(h.send(c, 'SESSION\n')).toMatch(/^\(integer\) /);
    expect(h.send(c, 'SEQ 1 SET a 1\n')).toMatch(/^ERR out-of-memory /);
    expect(h.send(c, 'BEGIN\nDEL h\nSEQ 2 COMMIT\nCOUNT\n')).toBe('OK\n(integer) 1\nOK\n(integer) 0\n');
  });

  test('locks may use three quarters of the reserve, and sessions may use all of it', () => {
    const { h, used } = full(make, 7);
    expect(3 * QUARTER - (apply(h, ...many(lock)) - used)).toSatisfy((left: number) => left >= 0 && left < 400);
    expect(4 * QUARTER - (fillWithSessions(h) - used)).toSatisfy((left: number) => left >= 0 && left < 80);
  });

  test.each([
    ['a stamp without a deadline', atomic(['k', { does: { stamp: '' } }])],
    ['a put with a deadline', atomic(['k', { does: { put: '' }, deadline: { ttl: 9 } }])],
    ['a put beside a lock', atomic(['k', { does: { put: '' } }], ['l', { does: { stamp: '' }, deadline: { ttl: 9 } }])],
  ])('is not available to %s', (_, command) => {
    const { h, used } = full(make, 7);
    expect(apply(h, command)).toBe(used);
  });

  test('does not exist in data version 6', () => {
    const { h, used } = full(make, 6);
    expect(apply(h, session(), lock(1))).toBe(used);
  });

  test('is added on top of any memory already used beyond the limit, even after a snapshot load', () => {
    const { h } = full(make, 7);
    configure(h, 'limit', 1);
    configure(h, 'excess', 50_000);
    const other = make();
    expect(load(other.store, take(h.store))).toBe('ok');
    other.records.push(...h.records);
    for (const each of [h, other])
      expect(50_001 + 4 * QUARTER - fillWithSessions(each)).toSatisfy((left: number) => left >= 0 && left < 80);
  });
}

function trashTests(make: MakeHarness): void {
  /** A full store with heads whose pages have 65,536 bytes each. */
  function withLargeValues(version: number): Harness {
    const { h } = full(make, version);
    play(
      h,
      [],
      [0, 1, 2, 3, 4].map((n) => head(`large${n}`, `id.....${n}next\0\0\x01\0\0\0`)),
    );
    configure(h, 'limit', apply(h));
    return h;
  }

  test.each([
    ['SET', set],
    ['COMMIT', (key: string, value: string) => commit([], set(key, value))],
    ['STEP', (key: string, put: string) => step(key, { does: { put } })],
    ['EXEC', (key: string, put: string) => list([], step(key, { does: { put } }))],
  ])('from data version 9 on, %s may use half of the reserve to replace a large value with a smaller value', (_, write) => {
    const replaced = (h: Harness, bytes: number): number => {
      apply(h, ...many((n) => write(`large${n}`, 'v'.repeat(bytes)), 5));
      return [0, 1, 2, 3, 4].filter((n) => h.store.read(`large${n}`, 0)!.value.length === bytes).length;
    };
    expect(replaced(withLargeValues(8), 1)).toBe(0);
    expect(replaced(withLargeValues(9), 70_000)).toBe(0);
    expect(replaced(withLargeValues(9), 30_000)).toBe(4);
  });

  test.each([8, 9])('an eviction takes effect only from data version 9 on: version %i', (version) => {
    const { h } = full(make, version);
    play(h, [], [{ kind: 'evict', key: 'h' }]);
    expect(h.store.count(0)).toBe(version === 9 ? 0 : 1);
  });

  const value = 'v'.repeat(5_000);
  test.each([
    ['SET', set('h', value)],
    ['a STEP', step('h', { does: { put: value } })],
    ['a list', list([], step('h', { does: 'delete' }), step('other', { does: { put: value } }))],
    ['a transaction that replaces it', commit([], set('h', value))],
    ['a transaction that deletes it', commit([], del('h'), set('other', value))],
  ])('from data version 7 on, %s does not count a trashed collection as freed memory', (_, command) => {
    const [now, before] = [full(make, 7), full(make, 6)];
    expect(apply(now.h, command)).toBe(now.used);
    expect(apply(before.h, command)).toBeGreaterThan(before.used + value.length);
  });

  test.each([
    ['a STEP', step('h', { deadline: { ttl: 1e6 } })],
    ['a list', list([], step('h', { deadline: { ttl: 1e6 } }))],
    ['a transaction', commit([], joinAll([operation(1, 'h', 'id......'.padEnd(LIMIT, '#'), 32 | 8), u64(9n)]))],
  ])("%s can still set a collection's TTL", (_, command) => {
    const { h } = full(make, 7);
    apply(h, command);
    expect(h.store.earliestDeadline).toBeDefined();
  });
}
