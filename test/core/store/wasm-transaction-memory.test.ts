/** Open transactions in a heap that is short of memory. */
import { describe, expect, test } from 'vitest';
import { withSteps } from '../../redis/harness.js';
import type { Harness } from './harness.js';
import { load, take } from './snapshots.js';

const MIB = 1024 ** 2;
const value = 'v'.repeat(500_000);
const aborted = /^(ERR aborted this node ran short of memory.*\n){2}$/;
const started = (): Harness => withSteps({}, 32 * MIB);

function begin(h: Harness, commands = ''): number {
  const slot = h.open();
  expect(h.send(slot, `BEGIN\n${commands}`)).not.toContain('ERR');
  return slot;
}

/** Writes more than half of the heap, so that it cannot also hold the previous versions. */
function overwrite(h: Harness): void {
  const slot = h.open();
  const line = (i: number): string => `SET filler${i} ${value.slice(0, 60_000)}\n`;
  for (let i = 0; i < 280; i++) expect(h.send(slot, line(i))).toBe('OK\n');
}

describe('a transaction whose snapshot was released to free memory for an entry', () => {
  /** Begins a transaction for each of `before`, and then changes keys. */
  function released(...before: string[]): { h: Harness; other: number; slots: number[] } {
    const h = started();
    const other = h.open();
    h.send(other, 'SET same 1\nSET changed 1\nSET deleted 1\nSET renewed 1\n');
    overwrite(h);
    const slots = before.map((commands) => begin(h, commands));
    h.send(other, 'SET changed 2\nDEL deleted\nSET created 2\nEXPIRE renewed 100\n');
    overwrite(h);
    return { h, other, slots };
  }

  test('can still write and commit, and can read unchanged keys and its own writes', () => {
    const { h, other, slots } = released('SET own 1\n');
    expect(h.send(slots[0]!, 'SET changed 3\nINCR same\nMGET own changed\nCOMMIT\n')).toBe(
      'OK\n(integer) 2\n["1","3"]\nOK\n',
    );
    expect(h.send(other, 'MGET own changed same\n')).toBe('["1","3","2"]\n');
  });

  test('still detects conflicts on keys that it read before or after the release', () => {
    const { h, other, slots } = released('', 'GET changed\n', 'GET deleted\n', 'GET created\n', 'KEYS cr\n');
    expect(h.send(slots[0]!, 'GET same\n')).toBe('"1"\n');
    h.send(other, 'SET same 2\n');
    for (const slot of slots) expect(h.send(slot, 'SET own 1\nCOMMIT\n')).toMatch(/^OK\nERR conflict /);
  });

  test('is rolled back by any read that needs the snapshot', () => {
    const reads = [
      ...['GET changed', 'GET deleted', 'GET created', 'TTL renewed', 'MGET same changed', 'EXISTS deleted'],
      ...['SET deleted 3 NX', 'SET renewed 3 KEEPTTL', 'CAS changed 1 3', 'INCR changed', 'DEL deleted'],
      ...['EXPIRE changed 9', 'PERSIST renewed', 'KEYS de', 'COUNT'],
    ];
    const { h, other, slots } = released(...reads.map(() => 'SET own 1\n'));
    for (const [i, read] of reads.entries()) expect(h.send(slots[i]!, `${read}\nCOMMIT\n`), read).toMatch(aborted);
    expect(h.send(other, 'GET own\n')).toBe('(nil)\n');
  });
});

test('waiting transactions do not fill the heap with old versions', () => {
  const h = started();
  overwrite(h);
  const slots = Array.from({ length: 28 }, () => begin(h));
  for (const [n, slot] of slots.entries()) {
    const sets = Array.from({ length: 10 }, (_, i) => `SET filler${10 * n + i} ${value.slice(0, 60_000)}\n`);
    expect(h.send(slot, `${sets.join('')}SET large ${value}${value}\nCOMMIT\n`)).toBe('OK\n'.repeat(12));
  }
});

test('while there is enough memory for entries, only large transactions have their snapshots released', () => {
  const h = withSteps({}, 128 * MIB);
  const writer = h.open();
  const fill = (count: number): void => {
    for (let i = 0; i < count; i++) h.send(writer, `SET filler${i} ${value.slice(0, 60_000)}\n`);
  };
  h.send(writer, 'SET changed 1\n');
  fill(1_400);
  const [small, large] = [begin(h, 'SET own 1\n'), begin(h, `SET own ${value}\n`)];
  h.send(writer, 'SET changed 2\n');
  fill(300);
  expect(h.send(begin(h, `SET a ${value}\n`), 'SET b 1\nCOMMIT\n')).toBe('OK\nOK\n');
  expect(h.send(large, 'GET changed\nCOMMIT\n')).toMatch(aborted);
  expect(h.send(small, 'GET changed\n')).toBe('"1"\n');
});

test('large requests are accepted even if the heap is full of fragmented free space', () => {
  const h = withSteps({}, 128 * MIB);
  const writer = h.open();
  for (let i = 0; i < 3_900; i++) h.send(writer, `SET k${i} ${value.slice(0, 32_000)}\n`);
  h.send(writer, Array.from({ length: 1_950 }, (_, i) => `DEL k${2 * i}\n`).join(''));
  const slots = Array.from({ length: 6 }, () => h.open());
  for (const slot of slots) expect(h.send(slot, 'PING'.padEnd(2_400_000))).toBe('');
  for (const slot of slots) expect(h.send(slot, '\n')).toBe('PONG\n');
});

test('transactions that together exceed the heap take turns, and all commit', () => {
  const h = started();
  const input = Buffer.from(`SET a ${value}\nSET b ${value}\nCOMMIT\n`);
  const clients = Array.from({ length: 40 }, () => ({ slot: begin(h), sent: 0 }));
  const senders = () => clients.filter(({ slot, sent }) => sent < input.length && !h.held.has(slot));
  while (senders().length > 0) {
    for (const client of senders()) {
      h.feed(client.slot, input.subarray(client.sent, client.sent + 65_536));
      client.sent += 65_536;
    }
    h.run();
  }
  for (const { slot } of clients) expect(h.take(slot)).toBe('OK\nOK\nOK\n');
});

describe('a large transaction that waits for its turn', () => {
  function waiting(): { h: Harness; admitted: number; waiter: number } {
    const h = started();
    const admitted = begin(h, Array.from({ length: 10 }, (_, i) => `SET k${i} ${value}\n`).join(''));
    const waiter = begin(h, `SET a ${value}\n`);
    expect(h.send(waiter, 'SET b 1\nCOMMIT\n')).toBe('');
    return { h, admitted, waiter };
  }

  test('delays no small transaction, and proceeds when the large transaction ahead of it stalls', () => {
    const { h, admitted, waiter } = waiting();
    expect(h.send(begin(h), 'SET small 1\nCOMMIT\n')).toBe('OK\nOK\n');
    h.nowMs += 501;
    expect(h.send(waiter, '')).toBe('OK\nOK\n');
    expect(h.send(admitted, 'SET c 1\nCOMMIT\n')).toBe('OK\nOK\n');
  });

  test('is subject to neither the idle timeout nor the request timeout', () => {
    const { h, waiter } = waiting();
    h.nowMs += 60_000;
    h.store.rollBackIdle(h.nowMs - 1);
    h.store.refuseHeld(h.nowMs - 1, 'timeout');
    expect(h.send(waiter, '')).toBe('OK\nOK\n');
  });
});

describe('a write of a large transaction that finds no space in the heap', () => {
  const sets = Array.from({ length: 14 }, (_, i) => `SET k${i} ${value}\n`);

  /** Fills the heap with other clients' partial requests, and writes until a SET gets no OK. */
  function starved(): { h: Harness; others: number[]; writer: number; index: number } {
    const h = started();
    h.nowMs += 1_000;
    const writer = begin(h);
    const others = Array.from({ length: 40 }, () => h.open());
    for (const slot of others) expect(h.send(slot, 'PING'.padEnd(400_000))).toBe('');
    let reply = 'OK\n';
    let index = -1;
    while (reply === 'OK\n' && ++index < sets.length) reply = h.send(writer, sets[index]!);
    expect(reply).toBe('');
    return { h, others, writer, index };
  }

  test('waits until other requests have freed their memory', () => {
    const { h, others, writer, index } = starved();
    for (const slot of others) expect(h.send(slot, '\n')).toBe('PONG\n');
    h.store.refuseHeld(h.nowMs - 1, 'timeout');
    expect(h.send(writer, 'COMMIT\nCOUNT\n')).toBe(`OK\nOK\n(integer) ${index + 1}\n`);
    expect(h.send(writer, `GET k${index}\n`) === `"${value}"\n`).toBe(true);
  });

  test('is refused once it has waited too long, however often it was retried', () => {
    const { h, writer, index } = starved();
    const startedAt = h.nowMs;
    h.nowMs += 1_000;
    h.store.refuseHeld(startedAt - 1, 'timeout');
    expect(h.send(writer, '')).toBe('');
    h.store.refuseHeld(startedAt, 'timeout');
    expect(h.send(writer, '')).toMatch(/^ERR out-of-memory this node has no memory for more requests/);
    expect(h.send(writer, `GET k${index}\nROLLBACK\n`)).toBe('(nil)\nOK\n');
  });
});

test('a large transaction waits while an undecided replay fills the budget', () => {
  const h = started();
  const waiter = begin(h, `SET a ${value}\n`);
  h.store.countReplay!(8 * MIB);
  expect(h.send(waiter, 'SET b 1\nCOMMIT\n')).toBe('');
  expect(h.send(begin(h), 'SET small 1\nCOMMIT\n')).toBe('OK\nOK\n');
  h.store.countReplay!(-8 * MIB);
  expect(h.send(waiter, '')).toBe('OK\nOK\n');
});

test('a transaction does not count as idle while the node is holding back its input', () => {
  const h = started();
  const [withheld, idle] = [begin(h), begin(h)];
  h.nowMs += 60_000;
  h.ingest();
  h.store.keepTransactionAlive!(withheld);
  h.store.rollBackIdle(h.nowMs - 1);
  expect(h.send(withheld, 'COMMIT\n')).toBe('OK\n');
  expect(h.send(idle, 'COMMIT\n')).toMatch(/^ERR aborted /);
});

test('loading a snapshot rolls back all transactions, even if a COMMIT waits for reserved keys', () => {
  const h = started();
  h.store.holdWrites!(() => true);
  const [committing, later] = [begin(h, 'SET a 1\nCOMMIT\n'), begin(h)];
  expect(load(h.store, take(h.store))).toBe('ok');
  h.store.holdWrites!(undefined);
  expect(h.send(later, 'GET a\n')).toMatch(/^ERR aborted /);
  expect(h.take(committing)).toMatch(/^ERR aborted /);
});
