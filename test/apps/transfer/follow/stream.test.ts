import { describe, expect, it } from 'vitest';
import { batchCommands, batchesIn } from '../../../../src/apps/transfer/follow/batches.js';
import { Rewriter } from '../../../../src/apps/transfer/follow/rewrite.js';
import { canResume, writesBetween } from '../../../../src/apps/transfer/follow/source-info.js';
import { Spool } from '../../../../src/apps/transfer/follow/spool.js';
import { SHIFT_MS, shiftedAfter } from '../../../../src/apps/transfer/position.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';

const encoded = (...lines: string[]): string => lines.map((line) => respRequest(line.split(' '))).join('');

async function batchesOf(pieces: readonly string[], until?: number) {
  async function* bytes() {
    for (const piece of pieces) yield Buffer.from(piece, 'latin1');
  }
  const batches = [];
  for await (const { commands, ...rest } of batchesIn(bytes(), { offset: 100, database: 2 }, until))
    batches.push({ ...rest, lines: commands.map((args) => args.join(' ')) });
  return batches;
}

describe('the replication stream', () => {
  const units = [
    encoded('set a \xff\r\n$1\r\n*2'),
    encoded('PING'),
    encoded('MULTI', 'incr n', 'SELECT 0', 'publish c m', 'del ', 'EXEC'),
    encoded('REPLCONF GETACK *'),
    encoded(`rpush l ${'x'.repeat(100)}`),
  ];
  const text = units.join('');
  const ends = units.map((_, i) => 100 + units.slice(0, i + 1).join('').length);

  it('gives the same writes wherever it is split, in batches that end between transactions', async () => {
    const splits = [[...text], ...[...text].map((_, at) => [text.slice(0, at), text.slice(at)])];
    for (const pieces of splits) {
      const batches = await batchesOf(pieces);
      const writes = batches.flatMap(({ lines }) => {
        let database = '0';
        return lines.flatMap((line) => {
          if (!line.startsWith('SELECT')) return `${database} ${line}`;
          database = line.slice(7);
          return [];
        });
      });
      expect(writes).toEqual(['2 SET a \xff\r\n$1\r\n*2', '2 INCR n', '0 DEL ', `0 RPUSH l ${'x'.repeat(100)}`]);
      expect(ends).toEqual(expect.arrayContaining(batches.map(({ offset }) => offset)));
      expect(batches.at(-1)).toMatchObject({ offset: ends.at(-1), database: 0 });
    }
  });

  it('reading stops exactly at the requested offset', async () => {
    expect((await batchesOf([text], ends[1])).map(({ offset }) => offset)).toEqual([ends[1]]);
  });

  it('batches have a command limit, but a transaction is never split', async () => {
    const many = Array<string>(batchCommands + 5).fill('incr n');
    const sizes = async (...lines: string[]) =>
      (await batchesOf([encoded('SELECT 0', ...lines)])).map((batch) => batch.lines.length);
    expect(await sizes(...many)).toEqual([batchCommands, 5]);
    expect(await sizes('MULTI', ...many, 'EXEC')).toEqual([batchCommands + 5]);
  });
});

describe('rewriting replicated commands', () => {
  const date = 1_000 * Math.floor(Date.now() / 1_000);
  const rewritten = async (line: string, rewriter = new Rewriter(false)) => {
    const args = line
      .replace('@ms', `${date}`)
      .replace('@s', `${date / 1_000}`)
      .split(' ');
    return (await rewriter.commands([args])).map((one) => one.join(' ').replace(`${date + SHIFT_MS}`, '@later'));
  };

  it.each([
    ['SET pxat pxat nx pxat @ms get', 'SET pxat pxat PXAT @later'],
    ['SET k v ifeq pxat exat @s', 'SET k v PXAT @later'],
    ['SET k v xx keepttl', 'SET k v KEEPTTL'],
    ['MSETEX 2 a 1 px 2 PXAT @ms xx', 'MSETEX 2 a 1 px 2 PXAT @later'],
    ['PEXPIREAT k @ms gt', 'PEXPIREAT k @later'],
    ['HPEXPIREAT k @ms nx fields 1 f', 'HPEXPIREAT k @later nx fields 1 f'],
    ['HSETEX k fnx PXAT @ms fields 1 f v', 'HSETEX k fnx PXAT @later fields 1 f v'],
    ['HSETEX k fields 1 ex 1 PXAT @ms', 'HSETEX k fields 1 ex 1 PXAT @later'],
    ['RESTORE k @ms \0payload ABSTTL', 'RESTORE k @later \0payload REPLACE ABSTTL'],
    ['RESTORE k 0 \0payload', 'RESTORE k 0 \0payload REPLACE ABSTTL'],
    ['XADD k nomkstream maxlen = 2 limit 10 1-0 limit 1', 'XADD k NOMKSTREAM MAXLEN 2 1-0 limit 1'],
    ['XADD k keepref minid 5 6-0 f v', 'XADD k MINID 5 6-0 f v'],
    ['XTRIM k maxlen = 0 limit 100', 'XTRIM k MAXLEN 0'],
    ['XADD k idmp maxlen 7 1-0 f v', 'XADD k 1-0 f v'],
    ['XADD k IDMPAUTO p MAXLEN = 2 1-0 f v', 'XADD k MAXLEN 2 1-0 f v'],
    ['XADD k acked 1-0 delref v', 'XADD k 1-0 delref v'],
    ['ZUNIONSTORE k 2 aggregate count', 'ZUNIONSTORE k 2 aggregate count'],
  ])('%j gives %j', async (line, expected) => {
    expect(await rewritten(line)).toEqual([expected]);
  });

  it.each([
    'XADD k IDMP p i * f v',
    'XADD k IDMPAUTO p MAXLEN ~ 0 * f v',
    'XCFGSET k IDMP-DURATION 9',
  ])('drops %j, which has changed no entry', async (line) => expect(await rewritten(line)).toEqual([]));

  it.each([
    ['XTRIM k maxlen 0 delref', 'DELREF'],
    ['XADD k ACKED MINID 1 2-0 f v', 'ACKED'],
    ['XADD k LATER 2-0 f v', '"LATER"'],
    ['ZINTERSTORE k 1 z aggregate count', 'AGGREGATE COUNT'],
    ['GEOSEARCHSTORE k g bypolygon 3 10 30 20 30 15 45', 'BYPOLYGON'],
  ])('rejects %j, and names the unsupported option', async (line, option) => {
    await expect(rewritten(line)).rejects.toThrow(`"k": Distributed does not have its option ${option};`);
  });

  it("shifts the field expiry times inside a hash's RESTORE payload, even if they have passed", async () => {
    const time = Buffer.alloc(8);
    time.writeBigInt64LE(BigInt(date));
    const payload = `\x18${time.toString('latin1')}\x01\x01\x01f\x01v\x0c\0${'\0'.repeat(8)}`;
    const rewriter = new Rewriter(false);
    expect(await rewriter.commands([['RESTORE', 'k', '0', payload]])).toEqual([
      ['DEL', 'k'],
      ['HSETEX', 'k', 'PXAT', `${date + SHIFT_MS}`, 'FIELDS', '1', 'f', 'v'],
    ]);
    expect(rewriter.notes).toEqual({ hasFieldDates: true });
  });

  it('extreme expiry times stay within the shifted range, and a clamped time is counted', async () => {
    const rewriter = new Rewriter(false);
    for (const time of ['1', '9223372036854775807']) {
      const [line] = await rewritten(`PEXPIREAT k ${time}`, rewriter);
      expect(Number(line!.split(' ')[2])).toSatisfy((ms: number) => ms > shiftedAfter() && ms < date + 2 * SHIFT_MS);
    }
    expect(rewriter.notes).toEqual({ cutLifetimes: 1 });
  });

  it('stops at a key that belongs to a Redis module', () => {
    expect(() => new Rewriter(false).item({ key: 'cart', skipped: 'of type JSON' })).toThrow(
      /"cart".*move it.*delete it/,
    );
  });
});

it('a spool keeps bytes in order when it wraps, blocks the writer when full, and delivers buffered data before an error', async () => {
  const spool = new Spool(10);
  const text = 'abcdefghijklmnopqrstuvwxyz'.repeat(3);
  const write = async () => {
    for (const piece of text.match(/.{1,7}/g)!) await spool.write(Buffer.from(piece));
    spool.end(new Error('lost'));
  };
  let found = '';
  const read = async () => {
    for await (const piece of spool.pieces()) found += piece;
  };
  await expect(Promise.all([write(), read()])).rejects.toThrow('lost');
  expect(found).toBe(text);
});

it('an import resumes only within the backlog, and within the history of its replication id', () => {
  const ids = { master_replid: 'new', master_replid2: 'old', second_repl_offset: '151' };
  const info = { ...ids, repl_backlog_active: '1', repl_backlog_first_byte_offset: '101', master_repl_offset: '200' };
  const resumable = (id: string) => [99, 100, 150, 151, 200, 201].filter((offset) => canResume(info, id, offset));
  expect(['new', 'old', 'other'].map(resumable)).toEqual([[100, 150, 151, 200], [100, 150], []]);
});

it('the write detector ignores reads, and deletions on a replica', () => {
  const calls = (count: number) =>
    Object.fromEntries(['get', 'del', 'xgroup|create'].map((name) => [`cmdstat_${name}`, `calls=${count},usec=1`]));
  expect(writesBetween(calls(1), calls(1))).toEqual([]);
  expect(writesBetween(calls(1), calls(2))).toEqual(['del', 'xgroup|create']);
  expect(writesBetween({}, { ...calls(2), role: 'slave' })).toEqual(['xgroup|create']);
});
