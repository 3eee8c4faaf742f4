/** CHANGES on one store: what it lists, when it waits, how replies are continued, and what it costs. */
import { describe, expect, it } from 'vitest';
import { EntryType, StoreEvent, versions } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { dataPayload, peer } from './payloads.js';
import { wipe } from './steps.js';

type Change = [type: string, key: string, value: string | null, revision: number];
interface Page {
  revision: number;
  changes: Change[];
  skip?: number;
}

function started(ringBytes = 4 << 20, n = 1, version: number = versions.newest) {
  const store = new WasmStore({ ...testOptions(n), ringBytes }, 'debug');
  const h = new Harness(store);
  h.commit(store.configRecord({ version }), EntryType.config);
  h.applyAll();
  const [writer, resp, slot] = [h.open(), h.open('resp'), h.open()];
  return {
    store,
    h,
    slot,
    now: () => store.stats().revision,
    write: (...lines: string[]) => h.send(writer, `${lines.join('\n')}\n`),
    redis: (...lines: string[]) => h.send(resp, `${lines.join('\r\n')}\r\n`),
    ask: (rest: string, from = slot) => h.send(from, `CHANGES AFTER ${rest}\n`),
    poll: (rest: string): Page => JSON.parse(h.send(slot, `CHANGES AFTER ${rest}\n`)),
  };
}
const brief = ({ changes }: Page) => changes.map(([type, key, value]) => `${type} ${key} ${value}`);
const times = <T>(n: number, make: (i: number) => T): T[] => Array.from({ length: n }, (_, i) => make(i));

describe('CHANGES', () => {
  it('lists each matching change once and in order, even if the prefixes overlap', () => {
    const { h, write, poll, now } = started();
    write('SET a1 x', 'SET b y', 'SET a2 "\\n" PX 50', 'PEXPIRE a2 100', 'SET a1 x', 'DEL a1 a9', 'SESSION');
    h.logTime += 100;
    write('SET c 1');
    h.commitPayload(dataPayload(peer, 1, 1, wipe()));
    h.applyAll();
    const page = poll('0 a a2 a');
    const expected = ['set a1 x', 'set a2 \n', 'touch a2 null', 'set a1 x', 'delete a1 null', 'expire a2 null'];
    expect(brief(page)).toEqual([...expected, 'flush  null']);
    expect(page.revision).toBe(now());
    expect(poll(`${page.changes[3]![3]} a`).changes).toEqual(page.changes.slice(4));
    expect(poll('0 ""').changes).toHaveLength(9);
  });

  it("a call without prefixes has those of its connection's last call", () => {
    const { write, poll } = started();
    write('SET a 1', 'SET b 2', 'SET c 3');
    poll('0 a');
    poll('0 b c');
    expect(brief(poll('0 WAIT 0'))).toEqual(['set b 2', 'set c 3']);
    expect(write('CHANGES AFTER 0 WAIT 0')).toMatch(/^ERR syntax/);
  });

  it('NOVALUES omits values, so they do not count towards the reply size limit', () => {
    const { write, redis, poll } = started();
    write(...times(4, (i) => `SET a${i} ${'v'.repeat(100_000)}`));
    expect(poll('0 a').changes).toHaveLength(2);
    expect(brief(JSON.parse(write('CHANGES NOVALUES AFTER 0 a')))).toEqual(times(4, (i) => `set a${i} null`));
    expect(redis('CHANGES novalues AFTER 0 WAIT 0 a3')).toContain('a3\r\n$-1\r\n');
    expect(JSON.parse(write('CHANGES AFTER 0 a3')).changes[0][2]).toHaveLength(100_000);
    expect(write('CHANGES NOVALUES AFTER 0')).toMatch(/^ERR syntax/);
  });

  it("lists a transaction's writes at one revision, and nothing for a rolled-back transaction", () => {
    const { write, poll, now } = started();
    write('BEGIN', 'SET a 1', 'ROLLBACK', 'BEGIN', 'SET a 2', 'SET b 3', 'COMMIT');
    expect(poll('0 ""').changes).toEqual([
      ['set', 'a', '2', now()],
      ['set', 'b', '3', now()],
    ]);
  });

  it('speaks RESP2 and RESP3, and is refused in MULTI and BEGIN', () => {
    const { h, store, write, redis, now } = started();
    write('SET k v', 'DEL k');
    const set = `*4\r\n$3\r\nset\r\n$1\r\nk\r\n$1\r\nv\r\n:${now() - 1}\r\n`;
    const fields = (nil: string) =>
      `$8\r\nrevision\r\n:${now()}\r\n$7\r\nchanges\r\n*2\r\n${set}*4\r\n$6\r\ndelete\r\n$1\r\nk\r\n${nil}:${now()}\r\n`;
    expect(redis('changes after 0 k')).toBe(`*4\r\n${fields('$-1\r\n')}`);
    const three = h.open('resp');
    store.setProtocol(three, 3, false);
    expect(h.send(three, 'CHANGES AFTER 0 k\r\n')).toBe(`%2\r\n${fields('_\r\n')}`);
    const empty = `*4\r\n$8\r\nrevision\r\n:${now()}\r\n$7\r\nchanges\r\n*0\r\n`;
    expect(redis('CHANGES AFTER NOW WAIT 9000 k', 'STRLEN k')).toBe(`${empty}:0\r\n`);
    expect(redis('MULTI', 'CHANGES AFTER 0 k', 'EXEC')).toMatch(/inside MULTI is not allowed\r\n-EXECABORT/);
    expect(write('BEGIN', 'CHANGES AFTER 0 k', 'ROLLBACK')).toMatch(/^OK\nERR in-transaction/);
  });

  it("escapes keys and values according to the connection's REPLIES mode", () => {
    const { h, slot, write, ask } = started();
    write('SET "k\\t" "\\u0001\\n"');
    expect(ask('0 k')).toContain('["set","k\\t","\\u0001\\n",');
    h.send(slot, 'REPLIES RAW\n');
    expect(ask('0 k')).toContain('["set","k\t","\u0001\\n",');
  });

  it.each(['-1 a', 'x a', '1 WAIT 60001 a', '1 WAIT 5', '1 SKIP -1 a', 'NOW SKIP 1 a', '1'])('refuses %s', (rest) => {
    expect(started().ask(rest)).toMatch(/^ERR syntax .*CHANGES.*\n$/);
  });

  it('refuses too many prefixes, or a prefix longer than the maximum key length', () => {
    const { ask } = started();
    expect(ask(`0${' a'.repeat(100_001)}`)).toMatch(/^ERR too-large CHANGES takes at most/);
    expect(ask(`0 ${'a'.repeat(65_537)}`)).toMatch(/^ERR too-large key/);
  });

  it('shows nothing of an entry that is partly applied', () => {
    const { h, store, slot, now } = started();
    const writer = h.open();
    h.send(writer, `BEGIN\n${times(20_000, (i) => `SET k${i} v\n`).join('')}`);
    const before = now();
    h.feed(writer, 'COMMIT\n');
    h.ingest();
    h.commit(h.sealEntry()!);
    let slices = 0;
    for (; store.apply() === 'more' && now() === before; slices++) {
      h.feed(slot, `CHANGES AFTER ${before} k\n`);
      h.ingest();
      h.read();
      h.read();
      expect(JSON.parse(h.take(slot))).toEqual({ revision: before, changes: [] });
    }
    expect(slices).toBeGreaterThan(5);
  });

  it('is not compacted by an entry that overruns the ring until that entry is published', () => {
    const { h, store, slot, now } = started(1024);
    const [writer, waiter] = [h.open(), h.open()];
    h.send(writer, `BEGIN\n${times(20_000, (i) => `SET k${i} v\n`).join('')}`);
    const before = now();
    h.feed(writer, 'COMMIT\n');
    h.ingest();
    h.commit(h.sealEntry()!);
    const askMeanwhile = (from: number, rest: string) => {
      h.feed(from, `CHANGES AFTER ${rest}\n`);
      h.ingest();
      h.read();
      h.read();
      return h.take(from);
    };
    const replies: string[] = [];
    while (store.apply() === 'more' && now() === before) {
      replies.push(askMeanwhile(slot, 'NOW k'), askMeanwhile(slot, `${before} k`));
      if (replies.length === 10) expect(askMeanwhile(waiter, 'NOW WAIT 5000 k')).toBe('');
    }
    expect(replies.length).toBeGreaterThan(10);
    expect(new Set(replies)).toEqual(new Set([`{"revision":${before},"changes":[]}\n`]));
    h.applyAll();
    h.run();
    expect(h.take(waiter)).toMatch(`ERR compacted this node has only the changes after revision ${now()};`);
  });

  it('resumes within a revision with SKIP, even on a store with another seed and ring size', () => {
    const [one, other] = [started(), started(3 << 20, 2)];
    const keys = times(3_000, (i) => `${i % 3 === 0 ? 'other' : 'k'}${(i * 7919) % 3_000}`);
    one.write('SET k first', 'BEGIN', ...keys.map((key) => `SET ${key} ${'v'.repeat(400)} PX 50`), 'COMMIT');
    one.h.logTime += 100;
    for (let i = 0; i < 3; i++) one.write('SET tick 1');
    for (const record of one.h.records.slice(1)) other.h.stage(record);
    other.h.applyAll();
    const read = (stores: (typeof one)[]) => {
      const pages: Page[] = [{ revision: 0, changes: [] }];
      for (let last = pages[0]!; last.revision < one.now(); last = pages.at(-1)!)
        pages.push(stores[pages.length % stores.length]!.poll(`${last.revision} SKIP ${last.skip ?? 0} k`));
      return pages;
    };
    const pages = read([one, other]);
    expect(pages).toEqual(read([one]));
    expect(pages[1]).toMatchObject({ changes: [['set', 'k', 'first', expect.any(Number)]] });
    expect(pages.filter(({ skip }) => skip !== undefined).length).toBeGreaterThan(1);
    const own = keys.filter((key) => key.startsWith('k'));
    const listed = (type: string) =>
      pages.flatMap(({ changes }) => changes.filter((c) => c[0] === type).map((c) => c[1]));
    expect(listed('set')).toEqual(['k', ...own]);
    expect(listed('expire').sort()).toEqual(own.sort());
  });

  it('scans past many changes to other keys before it returns an empty list', () => {
    const { write, poll, now } = started();
    write(...times(40_000, (i) => `SET o${i % 10} v`), 'SET k v');
    expect(brief(poll('0 k'))).toEqual(['set k v']);
    expect(poll('0 none')).toEqual({ revision: now(), changes: [] });
  });
});

describe('a waiting CHANGES request', () => {
  it('returns as soon as a matching key changes, without a read barrier', () => {
    const { h, store, slot, ask, write, now } = started();
    expect(ask(`${now()} WAIT 5000 k`)).toBe('');
    write('SET other 1');
    expect(h.take(slot)).toBe('');
    h.feed(h.open(), 'SET k1 v\n');
    h.ingest();
    h.write();
    store.resumeReads();
    h.drain();
    expect(JSON.parse(h.take(slot))).toEqual({ revision: now(), changes: [['set', 'k1', 'v', now()]] });
  });

  it('is not woken by TTL-only (touch) changes, but lists them at its timeout', () => {
    const { h, store, slot, ask, write, now } = started();
    write('SET k v PX 9000');
    ask(`${now()} WAIT 500 k`);
    expect(store.nextWaitDeadline).toBe(h.nowMs + 500);
    h.nowMs += 499;
    write('PEXPIRE k 9000', 'PEXPIRE k 9000', 'SET other 1', 'PERSIST k');
    expect(h.take(slot)).toBe('');
    h.nowMs++;
    h.run();
    expect(brief(JSON.parse(h.take(slot)))).toEqual(times(3, () => 'touch k null'));
    h.nowMs++;
    h.run();
    expect(store.nextWaitDeadline).toBe(Number.POSITIVE_INFINITY);
  });

  it('returns early if an undelivered touch event is about to be overwritten in the change ring', () => {
    const { h, slot, ask, write, now } = started(4096);
    write('SET k v PX 9000');
    ask(`${now()} WAIT 500 k`);
    write('PEXPIRE k 9000');
    for (let i = 0; i < 300; i++) write('SET other 1');
    expect(brief(JSON.parse(h.take(slot)))).toEqual(['touch k null']);
  });

  it('returns early when the connection sends another command or ends its input', () => {
    const { h, store, slot, ask, now } = started();
    const empty = `{"revision":${now()},"changes":[]}\n`;
    ask('NOW WAIT 5000 k');
    expect(h.send(slot, 'PI')).toBe('');
    expect(h.send(slot, 'NG\n')).toBe(`${empty}PONG\n`);
    expect(ask('0 WAIT 5000 k\nCHANGES AFTER 0 WAIT 5000 k j')).toBe(empty);
    store.finish(slot);
    h.run();
    expect(h.take(slot)).toBe(empty);
    expect(h.takeEvents()).toContainEqual({ kind: StoreEvent.close, slot, arg: 0 });
  });

  it.each([
    'scanning',
    'parked',
    'confirming',
  ])('the connection slot and watched prefixes are freed if the client disconnects while %s', (when) => {
    const { h, store, slot, write } = started();
    h.feed(slot, `CHANGES AFTER 0 WAIT ${when === 'parked' ? 5000 : 0} k\n`);
    h.ingest();
    if (when !== 'scanning') store.resumeReads();
    store.close(slot);
    h.run();
    const work = store.watchWork;
    write('SET k v');
    expect(store.watchWork).toBe(work);
    expect(h.open()).toBe(slot);
    expect(h.send(slot, 'PING\n')).toBe('PONG\n');
  });

  it('delays its reply until the client reads again', () => {
    const { h, store, slot, ask, write } = started();
    ask('NOW WAIT 5000 k');
    store.pause(slot, true);
    write('SET k 1');
    write('SET k 2');
    expect(h.take(slot)).toBe('');
    store.pause(slot, false);
    h.run();
    expect(brief(JSON.parse(h.take(slot)))).toEqual(['set k 1', 'set k 2']);
  });

  it('is woken only by a matching key, while other clients with the same prefixes connect and disconnect', () => {
    const { h, store, ask, write } = started();
    const names = ['', 'a', 'ab', 'abc', 'b', 'a'.repeat(65), 'a'.repeat(129)];
    const clients = times(20, () => ({ slot: h.open(), prefixes: [] as string[] }));
    let seed = 1;
    const below = (n: number) => {
      seed = (seed * 48_271) % 2_147_483_647;
      return seed % n;
    };
    for (let round = 0; round < 300; round++) {
      for (const client of clients.filter(({ prefixes }) => prefixes.length === 0 || below(8) === 0)) {
        if (client.prefixes.length > 0) {
          store.close(client.slot);
          client.slot = h.open();
        }
        client.prefixes = times(1 + below(2), () => names[below(names.length)]!);
        ask(`NOW WAIT 5000 ${client.prefixes.map((prefix) => `"${prefix}"`).join(' ')}`, client.slot);
      }
      const key = `${names[below(names.length)]}${'a'.repeat(below(2))}`;
      write(`SET "${key}" v`);
      for (const client of clients) {
        const isWoken = client.prefixes.some((prefix) => key.startsWith(prefix));
        expect(h.take(client.slot).includes(`"set","${key}"`)).toBe(isWoken);
        if (isWoken) client.prefixes = [];
      }
    }
  });
});

describe('WasmStore, debug: the change ring', () => {
  it('the returned revision advances without ever skipping an undelivered event (etcd issue 15220)', () => {
    const { h, slot, ask, write, poll, now } = started(1024);
    ask(`${now()} WAIT 5000 k`);
    for (let i = 0; i < 200; i++) write(`SET other ${i}`);
    expect(h.send(slot, 'PING\n')).toBe(`{"revision":${now()},"changes":[]}\nPONG\n`);
    // An event comes between the decision that there is none and the read barrier.
    h.feed(slot, `CHANGES AFTER ${now()} k\n`);
    h.ingest();
    h.store.resumeReads();
    h.feed(h.open(), 'SET k v\nSET other 1\n');
    h.ingest();
    h.write();
    h.run();
    expect(JSON.parse(h.take(slot))).toEqual({ revision: now(), changes: [['set', 'k', 'v', now() - 1]] });
    expect(poll(`${now()} k`).changes).toEqual([]);
  });

  it.each([
    256, 1000, 70_000,
  ])('a delete at the oldest retained revision of a %d-byte ring is delivered (etcd issue 18089)', (bytes) => {
    const { ask, write, poll, now } = started(bytes);
    const all: Change[] = [];
    let edges = 0;
    for (let i = 0; i < 400; i++) {
      const key = `k${'x'.repeat((i * 37) % Math.floor(bytes / 12))}`;
      write(`SET ${key} v`, `DEL ${key}`);
      all.push(['set', key, 'v', now() - 1], ['delete', key, null, now()]);
      const floor = Number(/^ERR compacted .* after revision (\d+);/.exec(ask('0 k'))?.[1] ?? 0);
      const { changes } = poll(`${floor} k`);
      expect(changes).toEqual(all.filter((change) => change[3] > floor));
      if (floor === 0) continue;
      expect(ask(`${floor - 1} k`)).toMatch(/^ERR compacted/);
      expect(changes.reduce((sum, [, name]) => sum + 20 + name.length, 0)).toBeGreaterThan(bytes / 2);
      if (changes[0]![0] === 'delete') edges++;
    }
    expect(edges).toBeGreaterThan(0);
  });

  it.each([
    1_024, 4_096,
  ])('a ring of %i bytes omits a mass deletion without losing the changes of other databases', (bytes) => {
    const { h, store, ask, write, poll, now } = started(bytes);
    store.setDatabaseMode('on');
    const other = h.open();
    store.setDatabase(other, 3);
    const all: Change[] = [];
    const set = (key: string) => write(`SET ${key} v`) && all.push(['set', key, 'v', now()]);
    for (let i = 0; i < 150; i++) {
      // Long keys waste so much of the ring that they may overwrite the change before them.
      const length = i % 5 === 4 ? bytes / 3 : 4 + (i % 13);
      const keys = times(Math.ceil(bytes / (24 + length)), (n) => `${n}`.padEnd(length, 'x'));
      h.send(other, keys.map((key) => `SET ${key} v\n`).join(''));
      const before = now();
      set(`before${i}`);
      h.send(other, `DEL ${keys.join(' ')}\n`);
      expect(ask(`${now() - 1} ""`, other)).toMatch(
        `compacted this node has only the changes after revision ${now()};`,
      );
      expect(ask(`${now()} ""`, other)).toContain('"changes":[]');
      for (let n = 0; n < i % 7; n++) set(`after${i}-${n}`);
      const floor = Number(/after revision (\d+);/.exec(ask('0 ""'))![1]);
      expect(poll(`${floor} ""`).changes).toEqual(all.filter((change) => change[3] > floor));
      if (i % 5 !== 4) expect(floor).toBeLessThanOrEqual(before);
    }
  });

  it('is reset if an omitted mass deletion is followed by more changes at the same revision', () => {
    const { h, store, ask, poll, write, now } = started(1_024);
    store.setDatabaseMode('on');
    const other = h.open('resp');
    store.setDatabase(other, 3);
    const keys = times(30, String);
    h.send(other, `MSET ${keys.join(' v ')} v\r\n`);
    h.send(other, `MULTI\r\nDEL ${keys.join(' ')}\r\nSET last v\r\nEXEC\r\n`);
    const floor = now();
    expect(ask(`${floor - 1} ""`)).toMatch(/^ERR compacted/);
    write('SET k v');
    expect(brief(poll(`${floor} ""`))).toEqual(['set k v']);
  });

  it('is reset after a change that is larger than the ring', () => {
    const { h, slot, ask, write, poll, now } = started(1024);
    ask('NOW WAIT 5000 k');
    write(`SET large ${'v'.repeat(1024)}`);
    const floor = now();
    expect(h.take(slot)).toMatch(`ERR compacted this node has only the changes after revision ${floor};`);
    write('SET k v');
    expect(brief(poll(`${floor} ""`))).toEqual(['set k v']);
  });
});

describe('the work for watchers', () => {
  const prefixes = (from: number, n: number) => times(n, (i) => `watched/${from + i}/`).join(' ');
  const writes = times(1_000, (i) => `SET watched/${i}x/key v`);

  it('is the same for a write whether 10,000 unrelated prefixes are watched or none', () => {
    const { h, store, ask, write } = started();
    const workOfWrites = () => {
      const before = [store.watchWork, store.stats().counters.reads];
      write(...writes);
      return [store.watchWork - before[0]!, store.stats().counters.reads - before[1]!];
    };
    const alone = workOfWrites();
    for (let i = 0; i < 100; i++) ask(`NOW WAIT 60000 ${prefixes(100 * i, 100)}`, h.open());
    expect(store.watchWork).toBe(20_000);
    expect(workOfWrites()).toEqual(alone);
  });

  it.each([
    ['writes', (i: number) => `SET k${i} v`],
    ['touches and writes', (i: number) => (i < 100 ? `PEXPIRE k ${9_000 + i}` : `SET k${i} v`)],
  ])("grows with the sum, not the product, of an entry's %s and the waiting clients", (_, line) => {
    const { h, store, ask, write } = started();
    write('SET k v');
    const clients = times(100, () => h.open());
    for (const client of clients) ask('NOW WAIT 60000 k', client);
    const before = store.watchWork;
    h.feed(h.open('resp'), `${times(200, line).join('\r\n')}\r\n`);
    h.ingest();
    h.commit(h.sealEntry()!);
    while (store.apply() === 'more');
    expect(store.watchWork - before).toBeGreaterThanOrEqual(100);
    expect(store.watchWork - before).toBeLessThanOrEqual(200 + 2 * 100);
    h.run();
    expect(clients.map((client) => JSON.parse(h.take(client)).changes.length)).toEqual(times(100, () => 200));
  });

  it('the work per event and poll is the same for 10,000 watched prefixes as for a single prefix', () => {
    const [few, many] = [1, 10_000].map((n) => {
      const { h, store, slot, ask, write, now } = started();
      ask(`${now()} WAIT 60000 ${prefixes(0, n)}`);
      const before = store.watchWork;
      for (let i = 0; i < 10; i++) {
        write(...writes, 'SET watched/0/key v');
        expect(h.take(slot)).toContain('watched/0/key');
        ask(`${now()} WAIT 60000 ${prefixes(0, n)}`);
      }
      return store.watchWork - before;
    });
    expect(many).toBe(few);
    expect(few).toBeLessThanOrEqual(40);
  });
});
