/** The commands on keys of any type, and which key has the pages of a collection afterwards. */
import assert from 'node:assert/strict';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { pageKey, trashId, trashStartKey, ValueType } from '../../../../src/core/store/collections.js';
import { logicalSize } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { wrongType } from '../../../../src/execution/commands/arguments.js';
import { freeTrash } from '../../../../src/execution/commands/collections/trash.js';
import { ok } from '../../../../src/execution/commands/replies/reply.js';
import type { Part } from '../../../../src/execution/executor/run-request.js';
import { testOptions } from '../../../core/store/harness.js';
import { scriptOf, smallLimits } from '../../../support/keyspace.js';
import { RoundsOnStore } from './rounds-on-store.js';
import { check } from './tree-checker.js';

const keys = ['a', 'b', 'c'];
const command = fc.record({
  name: fc.constantFrom(...'push push push push trim trim rename rename copy del set expire ended'.split(' '), 'flush'),
  key: fc.constantFrom(...keys),
  other: fc.constantFrom(...keys),
  count: fc.constantFrom(1, 3, 40),
  bytes: fc.constantFrom(10, 200, 300),
});
type Command = typeof command extends fc.Arbitrary<infer T> ? T : never;
type Model = Map<string, string | readonly string[]>;

const tooLong = "local s, t = string.rep('x', 9000), {} for i = 1, 1000 do t[i] = s end return t";
const elements = (count: number, bytes: number) => Array.from({ length: count }, (_, i) => `${i}`.padEnd(bytes, '.'));

/** Changes the model, and returns what does the same to a store. */
function partOf({ name, key, other, count, bytes }: Command, model: Model): Part {
  const old = model.get(key);
  if (name === 'push') {
    if (typeof old !== 'string') model.set(key, [...(old ?? []), ...elements(count, bytes)]);
    return ['RPUSH', key, ...elements(count, bytes)];
  }
  if (name === 'trim') {
    if (typeof old === 'object') old.length > count ? model.set(key, old.slice(count)) : model.delete(key);
    return ['LTRIM', key, String(count), '-1'];
  }
  if (name === 'rename' || name === 'copy') {
    if (name === 'rename') model.delete(key);
    if (old !== undefined) model.set(other, old);
    return name === 'rename' ? ['RENAME', key, other] : ['COPY', key, other, 'REPLACE'];
  }
  if (name === 'set') {
    model.set(key, 'text');
    return ['SET', key, 'text'];
  }
  if (name === 'flush') {
    model.clear();
    return ['FLUSHALL'];
  }
  // A script that is ended takes back its writes.
  if (name === 'ended')
    return scriptOf(`redis.pcall('ltrim', '${key}', 2, -2) redis.call('del', '${other}') ${tooLong}`);
  model.delete(key);
  return name === 'del' ? ['DEL', key] : ['PEXPIRE', key, '0'];
}

/** Returns the logical bytes of what the keys reach. */
function compare({ store }: RoundsOnStore, model: Model): number {
  let bytes = 0;
  for (const key of keys) {
    const found = store.read(key, store.logTime);
    const checked = found?.type === ValueType.list ? check(found.value, store) : undefined;
    assert.deepEqual(checked ? checked.main.map(({ value }) => value) : found?.value, model.get(key));
    bytes += (found ? logicalSize(1, found.value.length) : 0) + (checked?.bytes ?? 0);
  }
  return bytes;
}

describe('the pages of collections', () => {
  it.each([
    ['the kernel', () => new WasmStore(testOptions(), 'debug')],
    ['the TypeScript store', () => new JsStore(testOptions())],
  ])('are neither lost nor leaked by any order of commands in %s', (_, newStore) => {
    const rounds = new RoundsOnStore(newStore(), smallLimits);
    const model: Model = new Map();
    for (const [i, commands] of fc.sample(fc.array(command, { maxLength: 5 }), { seed: 1, numRuns: 400 }).entries()) {
      rounds.run({ kind: 'exec' as const, parts: commands.map((one) => partOf(one, model)) });
      rounds.freeTrash(3, i % 10 === 9 ? undefined : 1);
      const bytes = compare(rounds, model);
      if (i % 10 === 9) expect(rounds.bytes).toBe(bytes);
    }
  });

  it('if a page in the trash is missing, the damage is reported and the remaining pages are not freed', () => {
    const rounds = withList();
    rounds.call('DEL', 'list');
    const reports: string[] = [];
    const damaged = { page: (key: string) => (/^(\0{8}|\xff{8})/.test(key) ? rounds.store.page(key) : undefined) };
    expect(freeTrash(damaged, 100, ({ message }) => reports.push(message))).toEqual([
      { kind: 'page', key: pageKey(trashId, 0), value: null },
      { kind: 'page', key: trashStartKey, value: '\x01\0\0\0' },
    ]);
    expect(reports).toEqual([expect.stringContaining('is missing')]);
  });
});

function withList(): RoundsOnStore {
  const rounds = new RoundsOnStore(new JsStore(testOptions()));
  rounds.call('RPUSH', 'list', ...elements(100, 100));
  return rounds;
}

describe('a collection', () => {
  const replyTo = (line: string) => withList().call(...line.split(' ')).reply;

  it('gives WRONGTYPE for string commands', () => {
    const reads = ['GET', 'GETDEL', 'GETEX', 'STRLEN', 'INCR'].map((name) => `${name} list`);
    const writes = ['GETSET', 'APPEND', 'INCRBYFLOAT', 'DELEX list IFEQ', 'SETRANGE list 2000000'];
    for (const line of [...reads, ...writes.map((start) => `${start}${start.includes(' ') ? '' : ' list'} 1`)])
      expect(replyTo(line), line).toBe(wrongType);
    const others = ['MGET list', 'SET list 1 NX', 'SET list 1 XX KEEPTTL', 'MSETNX list 1', 'DELEX list'];
    expect(others.map(replyTo)).toEqual([[null], null, ok, 0, 1]);
  });

  it('reports its memory usage and encoding', () => {
    const rounds = withList();
    expect(rounds.call('MEMORY', 'USAGE', 'list', 'SAMPLES', 0).reply).toBe(rounds.bytes);
    rounds.call('HSET', 'small', 'field', 'value');
    rounds.call('HSET', 'large', ...elements(100, 100));
    rounds.call('SET', 'number', 12);
    const encodings = ['list', 'small', 'large', 'number', 'none'].map((key) => rounds.call('OBJECT', 'ENCODING', key));
    expect(encodings.map(({ reply }) => reply)).toEqual(['quicklist', 'listpack', 'hashtable', 'int', null]);
  });

  it('only writes that shrink the collection are allowed on a full disk', () => {
    const rounds = withList();
    const frees = (line: string) => rounds.call(...line.split(' ')).changes.onlyDeletes;
    for (let i = 1; i <= 3; i++) {
      for (const line of [`HSET h ${i} v`, `SADD s ${i}`, `ZADD z 0 ${i}`, `XADD x ${i} f v`]) frees(line);
    }
    const others = ['HDEL h 1', 'SPOP s', 'ZPOPMIN z', 'XDEL x 2', 'XTRIM x MAXLEN 0'];
    for (const line of ['LPOP list', 'LTRIM list 20 -20', 'LTRIM list 0 1', ...others])
      expect(frees(line), line).toBe(true);
    for (const line of ['LPUSH list a', 'LSET list 0 b', 'EXPIRE list 100', 'RPOPLPUSH list other', 'RENAME list l'])
      expect(frees(line), line).toBe(false);
    frees(`HSET h large ${'a'.repeat(100_000)}`);
    expect(frees(`HSET h large ${'b'.repeat(99_000)}`)).toBe(false);
  });
});
