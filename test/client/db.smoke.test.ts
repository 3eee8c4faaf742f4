/** The calls of a `connect` client (docs/reference/client.md), against simulated nodes. */
import { describe, expect, it } from 'vitest';
import { connect, type Db } from '../../src/client/client.js';
import { type SimCluster, type SimulateOptions, simulate } from '../../src/testing/sim/sim.js';

async function withDb(test: (db: Db, cluster: SimCluster) => Promise<void>, options: SimulateOptions = {}) {
  await simulate({ nodes: 1, ...options }, async (cluster) => {
    const db = cluster.db();
    await test(db, cluster);
    await db.close();
  });
}

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

describe('plain calls', () => {
  it.each(['wasm', 'js'] as const)('read and write on a node with the store %s', (store) =>
    withDb(
      async (db) => {
        const text = 'ä "b"\r\n\\\t😀';
        expect(await db.get('a')).toBeUndefined();
        expect(await Promise.all([db.set('a', text), db.set('a', '', { ifAbsent: true })])).toEqual([true, false]);
        expect(await db.getMany(['a', 'b'])).toEqual([text, undefined]);
        expect(await Promise.all([db.increment('n'), db.increment('n', -5), db.get('n')])).toEqual([1, -4, '-4']);
        expect(await Promise.all([db.delete('a'), db.delete('a'), db.getMany([])])).toEqual([true, false, []]);
      },
      { store },
    ));

  it('set supports a TTL and a revision condition', () =>
    withDb(async (db, cluster) => {
      await db.set('a', '1', { ttlMs: 1_000 });
      await db.increment('n', 1, { ttlMs: 1_000 });
      const { revision, ttlMs } = (await db.entry('a'))!;
      expect(ttlMs).toBeGreaterThan(800);
      expect(await db.set('a', '2', { ifRevision: revision })).toBe(true);
      expect(await db.set('a', '3', { ifRevision: revision })).toBe(false);
      expect(await db.delete('a', { ifRevision: revision })).toBe(false);
      await cluster.sleep(1_500);
      expect(await db.entry('a')).toMatchObject({ value: '2', ttlMs: undefined });
      expect(await db.entry('n')).toBeUndefined();
    }));

  it('store arbitrary bytes, and JSON values in spaces', () =>
    withDb(async (db) => {
      const bytes = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
      const changed = Buffer.from(bytes);
      const written = db.bytes.set('b', changed);
      changed.fill(0);
      await written;
      expect(await db.bytes.get('b')).toEqual(bytes);
      const users = db.space<{ name: string }>('users/');
      await users.set('1', { name: 'Ann' });
      expect(await db.get('users/1')).toBe('{"name":"Ann"}');
      expect(await all(users.list())).toEqual([{ key: '1', value: { name: 'Ann' } }]);
      await expect(db.json.get('b')).rejects.toMatchObject({ code: 'bad-value' });
    }));

  it('list returns all of 1,300 keys under a prefix, across pages and in both directions', () =>
    withDb(async (db) => {
      const keys = Array.from({ length: 1_300 }, (_, at) => `k/${String(at).padStart(4, '0')}`);
      for (const key of ['k', 'k0', ...keys]) void db.set(key, '');
      const listed = async (options = {}) => (await all(db.list('k/', options))).map(({ key }) => key);
      expect(await listed()).toEqual(keys);
      expect(await listed({ reverse: true, limit: 1_100 })).toEqual(keys.toReversed().slice(0, 1_100));
    }));

  it.each([false, true])('list and keys continue after any key, with reverse: %s', (reverse) =>
    withDb(async (db) => {
      // In byte order, which differs from JavaScript's for the last two.
      const sorted = ['', 'a', 'k/', 'k/1', 'k/1\0', 'k/10', 'k/2', 'k0', 'z'.repeat(65_534), '\uffff', '😀'];
      const keys = reverse ? sorted.toReversed() : sorted;
      const stored = keys.filter((key) => key !== 'k/10');
      await Promise.all([db.set('s', ''), db.set('t', ''), ...stored.map((key) => db.set(`s/${key}`, '1'))]);
      for (const prefix of ['', 'k/'])
        for (const [at, after] of keys.entries()) {
          const rest = keys.slice(at + 1).filter((key) => stored.includes(key) && key.startsWith(prefix));
          expect(await all(db.space('s/').keys(prefix, { after, reverse }))).toEqual(rest);
          const page = await db.transaction((tx) => all(tx.space('s/').list(prefix, { after, reverse, limit: 2 })));
          expect(page.map(({ key }) => key)).toEqual(rest.slice(0, 2));
        }
      expect(await all(db.keys('', { after: '', reverse, limit: 1 }))).toEqual(reverse ? [] : ['s']);
      expect(await all(db.keys('', { after: 's/', reverse, limit: 1 }))).toEqual([reverse ? 's' : 's/a']);
      expect(() => db.keys('', { after: 1 as never })).toThrow('after must be a string, not 1');
    }));

  it('continue in order after a write is refused', () =>
    withDb(async (db) => {
      const results = await Promise.allSettled([
        db.set('a', 'text'),
        db.increment('a'),
        db.set('k'.repeat(65_537), 'x'),
        db.set('a', 'x'.repeat(8_388_608)),
        db.set('a', 'last'),
        db.get('a'),
      ]);
      const refused = (code: string) => ({ reason: { name: 'DistributedError', code, definite: true } });
      const [integer, large] = [refused('not-an-integer'), refused('too-large')];
      expect(results).toMatchObject([{ value: true }, integer, large, large, { value: true }, { value: 'last' }]);
    }));

  it('reject a counter value that a number cannot represent exactly', () =>
    withDb(async (db) => {
      await db.set('n', String(Number.MAX_SAFE_INTEGER));
      await expect(db.increment('n', 2)).rejects.toMatchObject({ code: 'bad-value', definite: false });
    }));
});

describe('atomic', () => {
  it('applies all writes or none, and reports which check failed', () =>
    withDb(async (db) => {
      await db.set('a', '1');
      const move = () => db.atomic().check('b', { exists: false }).check('a', { value: '1' }).set('b', '1').delete('a');
      const result = await move().commit();
      expect(result).toEqual({ ok: true, revision: (await db.entry('b'))!.revision, deleted: 1 });
      await db.delete('b');
      expect(await move().commit()).toEqual({ ok: false, failed: 1 });
      expect(await db.getMany(['a', 'b'])).toEqual([undefined, undefined]);
    }));
});

describe('a fence', () => {
  it('allows each kind of write only while its lock is held', () =>
    withDb(async (db) => {
      const fence = { key: 'lock', value: 'mine' };
      const writes = [
        () => db.set('a', '1', { fence }),
        () => db.delete('b', { fence }),
        () => db.atomic().set('c', '1').commit({ fence }),
        () => db.transaction((tx) => tx.set('d', '1'), { fence }),
      ];
      await Promise.all([db.set('lock', 'theirs'), db.set('b', '1')]);
      for (const write of writes) await expect(write()).rejects.toMatchObject({ code: 'lock-lost', definite: true });
      expect(await db.getMany(['a', 'b', 'c', 'd'])).toEqual([undefined, '1', undefined, undefined]);
      await db.set('lock', 'mine');
      for (const write of writes) await write();
      expect(await db.getMany(['a', 'b', 'c', 'd'])).toEqual(['1', undefined, '1', '1']);
      expect(await db.atomic().check('a', { revision: 0 }).commit({ fence })).toEqual({ ok: false, failed: 0 });
    }));
});

describe('a transaction', () => {
  it('sees earlier writes that were not awaited, and runs again after a conflict', () =>
    withDb(async (db) => {
      void db.set('n', '1');
      const seen: (string | undefined)[] = [];
      const result = await db.transaction(async (tx) => {
        seen.push(await tx.get('n'));
        if (seen.length === 1) await db.set('n', '2');
        void tx.space<number>('copy/').set('n', Number(seen.at(-1)));
        return all(tx.list('copy/'));
      });
      expect([seen, result]).toEqual([['1', '2'], [{ key: 'copy/n', value: '2' }]]);
      expect(await db.get('copy/n')).toBe('2');
    }));

  it('writes nothing if its function throws, or one of its calls fails', () =>
    withDb(async (db) => {
      const own = new Error('sold out');
      await expect(db.transaction((tx) => tx.set('a', '1').then(() => Promise.reject(own)))).rejects.toBe(own);
      const half = db.transaction((tx) => {
        void tx.set('a', 'text');
        void tx.increment('a');
      });
      await expect(half).rejects.toMatchObject({ code: 'not-an-integer' });
      const leaked = await db.transaction((tx) => ({ tx }));
      await expect(leaked.tx.set('a', '1')).rejects.toMatchObject({ code: 'closed' });
      expect(await db.get('a')).toBeUndefined();
    }));

  it('times out even if its function is still running, and frees its pool slot', () =>
    withDb(async (_, cluster) => {
      const db = cluster.db({ poolSize: 1 });
      await db.get('a');
      const start = cluster.now;
      const slow = db.transaction((tx) => tx.set('a', '1').then(() => cluster.sleep(5_000)), { timeoutMs: 300 });
      const next = db.transaction((tx) => tx.increment('a'));
      await expect(slow).rejects.toMatchObject({ code: 'timeout', definite: true });
      expect(cluster.now - start).toBeCloseTo(300, 0);
      expect(await next).toBe(1);
    }));
});

describe('close', () => {
  it('waits for the calls in flight, and refuses later ones', () =>
    withDb(async (db, cluster) => {
      const calls = [db.set('a', '1'), db.transaction((tx) => tx.set('b', '2'))];
      const closed = db.close();
      await expect(db.get('a')).rejects.toMatchObject({ code: 'closed', definite: true });
      await closed;
      expect(await cluster.ask(cluster.node(1), 'MGET a b')).toBe('["1","2"]');
      expect(await Promise.all(calls)).toEqual([true, true]);
    }));
});

describe('bad input', () => {
  /** What a caller without types may pass. */
  const untyped = (value: unknown): never => value as never;

  it('an invalid argument synchronously throws a TypeError that names the argument', () =>
    withDb(async (db) => {
      const cases: [() => unknown, string][] = [
        [() => db.get(untyped(1)), 'key must be a string, not 1'],
        [() => db.getMany(untyped('a')), 'keys must be an array'],
        [() => db.getMany(['a', untyped(null)]), 'keys[1] must be a string, not null'],
        [() => db.set('a', untyped(5)), 'value must be a string'],
        [() => db.bytes.set('a', untyped('text')), 'value must be a Uint8Array, not a string'],
        [() => db.json.set('a', undefined), 'value must be something that JSON can hold'],
        [() => db.json.set('a', 1n), 'value must be something that JSON can hold'],
        [() => db.set('a', '', untyped({ ttl: 5 })), "set has no option 'ttl'"],
        [() => db.set('a', '', { ttlMs: 0.5 }), 'ttlMs must be an integer'],
        [() => db.set('a', '', untyped({ fence: undefined })), 'fence must be a lock, not undefined'],
        [() => db.set('a', '', untyped({ ifRevision: undefined })), 'ifRevision must be an integer'],
        [() => db.set('a', '', { ifAbsent: true, ifRevision: 3 }), 'ifAbsent and ifRevision'],
        [() => db.increment('a', Number.NaN), 'by must be a safe integer'],
        [() => db.list('', { limit: -1 }), 'limit must be'],
        [() => db.get('a', { signal: untyped({}) }), 'signal must be an AbortSignal'],
        [() => db.get('a', { timeoutMs: 0 }), 'timeoutMs must be'],
        [() => db.atomic().check('a', untyped({})), 'the condition of check'],
        [() => db.transaction(untyped(undefined)), 'must be a function'],
        [() => db.space(untyped(undefined)), 'prefix must be a string'],
        [() => connect('localhost'), 'addresses: "localhost" is not an address'],
        [() => connect([]), 'addresses must have at least one'],
        [() => connect('127.0.0.1:1', untyped({ pasword: '' })), "connect has no option 'pasword'"],
        [() => connect('127.0.0.1:1', { user: 'app' }), 'connect has no password'],
        [() => connect('127.0.0.1:1', { tls: untyped(true) }), 'the options of tls must be an object'],
        [() => connect('127.0.0.1:1', { tls: { cert: 'a.pem' } }), 'tls must have the contents of PEM files'],
      ];
      for (const [call, message] of cases) {
        expect(call, message).toThrow(TypeError);
        expect(call).toThrow(message);
      }
    }));
});

describe('deletePrefix', () => {
  const fill = (db: Db) => Promise.all(Array.from({ length: 2_100 }, (_, n) => db.set(`s/a/${n}`, '1')));

  it('deletes every batch, and keeps neighbouring keys and locks', () =>
    withDb(async (db) => {
      await Promise.all([fill(db), db.set('s/a', '1'), db.set('s/a0', '1')]);
      const lock = await db.lock('s/a/lock');
      expect(() => db.space('s/').deletePrefix('')).toThrow('must not be empty');
      expect(await db.space('s/').deletePrefix('a/')).toBe(2_100);
      expect(await db.deletePrefix('s/a/')).toBe(0);
      expect((await all(db.list())).map(({ key }) => key)).toEqual(['s/a', 's/a0']);
      expect(await lock.release()).toBe(true);
    }));

  it('reports how many keys it had deleted when it is cancelled', () =>
    withDb(async (db) => {
      await fill(db);
      const stop = new AbortController();
      const outcome = db.deletePrefix('s/', { signal: stop.signal }).catch((error: unknown) => error);
      while (await db.get('s/a/0'));
      stop.abort();
      const message = expect.stringContaining('deleted 1000 of the keys');
      expect(await outcome).toMatchObject({ code: 'cancelled', definite: false, message });
    }));
});

it("a label is stored after a lock's token, and is not treated as an election value", () =>
  withDb(async (db) => {
    const lock = await db.lock('a', { label: 'ä\ud800' });
    expect((await db.get(lock.key))!.slice(16)).toBe(' holder:{"label":"ä\\ud800","permits":1}');
    expect(await db.set('b', '1', { fence: lock })).toBe(true);
    expect(await db.tryLock('a')).toBeUndefined();
    expect(await db.election('a').leader()).toEqual({ value: '', token: lock.token });
    expect(await lock.release()).toBe(true);
    expect(() => db.lock('a', { label: 'x'.repeat(201) })).toThrow('at most 200');
    await db.election('a').campaign(' holder:{');
    expect(await db.election('a').leader()).toMatchObject({ value: ' holder:{' });
  }));
