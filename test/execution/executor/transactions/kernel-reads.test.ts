/** HGET and HEXISTS in a transaction, which the kernel answers (assembly/front/txn/fields.ts). */
import { expect, it, onTestFinished, vi } from 'vitest';
import { encodeLine } from '../../../../src/client/line-codec.js';
import { WasmTransaction } from '../../../../src/core/store/wasm-transaction.js';
import { start } from './support.js';

/** Returns a function that tells how many keys the executor has read for transactions since. */
function executorReads(): () => number {
  const read = vi.spyOn(WasmTransaction.prototype, 'read');
  onTestFinished(() => read.mockRestore());
  return () => read.mock.calls.length;
}

async function readSnapshot(database: number): Promise<void> {
  const { a, b } = await start('kernel reads');
  const setAll = (value: string) => `HSET h ${Array.from({ length: 500 }, (_, n) => `f${n} ${value}${n}`).join(' ')}`;
  await b('HSET h f7 zero', `SELECT ${database}`, setAll('old'));
  await a(`SELECT ${database}`, 'BEGIN');
  await b(setAll('new'), 'HSET h late 1', 'HSET absent f 1');
  const reads = executorReads();
  const replies = await a('HGET h f7', 'HGET h f499', 'HEXISTS h f0', 'HEXISTS h late', 'HGET absent f');
  expect([replies, reads()]).toEqual([['"old7"', '"old499"', '(integer) 1', '(integer) 0', '(nil)'], 0]);
  expect((await a('SET k v', 'COMMIT'))[1]).toMatch(/^ERR conflict key "h"/);

  await a('BEGIN', 'HGET h f7', 'HEXISTS h none');
  await b('HSET h f8 other');
  expect([await a('SET k v', 'COMMIT'), reads()]).toEqual([['OK', 'OK'], 0]);
}

it('the kernel reads the snapshot of a hash with many pages', () => readSnapshot(0));
it('the kernel also reads it in another database', () => readSnapshot(3));

it.each(['RAW', 'JSON'])('the leader accepts the recorded reply for any byte, with REPLIES %s', async (mode) => {
  const { a, b } = await start('kernel bytes');
  const values = [...Array.from({ length: 256 }, (_, byte) => Buffer.of(byte)), Buffer.from('é\u2028😀')];
  values.push(Buffer.alloc(0), ...[127, 128, 253, 254].map((length) => Buffer.alloc(length, '"')));
  await b(
    ...values.map((value, n) =>
      encodeLine(['HSET', 'h', `f${n}`, value])
        .toString()
        .trimEnd(),
    ),
  );
  await a(`REPLIES ${mode}`);
  for (let from = 0; from < values.length; from += 8) {
    const reads = Array.from({ length: 8 }, (_, n) => `HGET h f${from + n}`);
    const expected = await a(...reads);
    await a('BEGIN');
    for (const [at, read] of reads.entries()) expect(await a(read)).toEqual([expected[at]]);
    expect(await a('SET k v', 'COMMIT')).toEqual(['OK', 'OK']);
  }
});

it.each([0, 3])('the executor answers what the kernel cannot in database %i', async (database) => {
  const { a, cluster } = await start('kernel fallback');
  const long = 'x'.repeat(300);
  await a(`SELECT ${database}`, `HSET h ${long} v big ${long} own old`, 'HSETEX ttl PX 50 FIELDS 2 f v g v');
  await a('HPERSIST ttl FIELDS 1 g', 'SET text v', 'HSET gone f v');
  await cluster.sleep(100);
  await a('BEGIN');
  const replies = [];
  for (const line of [
    `HGET h ${long}`,
    'HGET h big',
    'HGET ttl f',
    'HSET h own new',
    'HGET h own',
    'DEL gone',
    'HGET gone f',
  ])
    replies.push(...(await a(line)));
  expect(replies).toEqual(['"v"', `"${long}"`, '(nil)', '(integer) 0', '"new"', '(integer) 1', '(nil)']);
  expect((await a('HGET text f'))[0]).toMatch(/^ERR wrong-type/);
});

it('a field read sees the writes of its transaction', async () => {
  const { a } = await start('kernel own writes');
  await a('HSET h f old', 'BEGIN', 'HSET h f new');
  expect(await a('HGET h f')).toEqual(['"new"']);
});
