/** Each encoding of RDB, and what bad files and payloads get. */
import { describe, expect, it } from 'vitest';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { ok } from '../../../../src/execution/commands/replies/reply.js';
import { runRequest, shortBudget } from '../../../../src/execution/executor/run-request.js';
import { testOptions } from '../../../core/store/harness.js';
import { RoundsOnStore } from '../collections/rounds-on-store.js';
import { compressed, fileOf, payloadOf, readFile, recordOf, samples } from './samples.js';

const rowsIn = async (...args: Parameters<typeof readFile>) =>
  (await readFile(...args))
    .flatMap((one) => ('rows' in one ? one.rows.map(String) : 'value' in one ? one.value : one.skipped))
    .join(' ');
const record = recordOf('\0\x01v');

describe('a file', () => {
  it.each([
    ...samples.keys(),
  ])('sample %i is parsed whole or byte by byte, and is refused if truncated anywhere', async (i) => {
    const [body, rows, version] = samples[i]!;
    const file = fileOf(recordOf(body), version);
    for (const bytes of [1, file.length]) expect(await rowsIn(file, bytes)).toBe(rows);
    for (let end = 0; end < file.length; end++)
      await expect(readFile(file.slice(0, end))).rejects.toThrow(/offset \d+.*cut short/);
  });

  it('a TTL opcode applies to the next key only, and a database opcode to all following keys', async () => {
    expect(await readFile(fileOf(`\xfe\x03\xf4\0\0\0\xfd\x02\0\0\0\xf8\x01\xf9\xff${record}${record}`))).toEqual([
      { database: 3, key: 'k', value: 'v', expiresMs: 2_000 },
      { database: 3, key: 'k', value: 'v' },
    ]);
  });

  it('may lack a checksum, or end with a replication EOF marker', async () => {
    for (const file of [
      `REDIS0004${record}\xff`,
      `REDIS0009${record}\xff${'\0'.repeat(8)}`,
      fileOf(record) + 'a1'.repeat(20),
    ])
      expect(await rowsIn(file)).toBe('v');
  });

  it.each([
    ['is padded with zeros', fileOf(record) + '\0'.repeat(2 ** 21 + 1)],
    ['has the opcodes of Redis Enterprise', fileOf(`\x79\x7f\xff\x6b\x05${record}`)],
    ['has version 15', fileOf(record, 15)],
  ])('is read if it %s', async (_, file) => expect(await rowsIn(file, 9_999)).toBe('v'));

  it.each([
    [0, 0],
    [1, 1],
    [2, -1],
    [3, 1],
    [4, -1],
  ])('a Redis 6 consumer group with last ID 1-%i gets an entries-read count of %i', async (sequence, read) => {
    const [body] = samples.find(([one]) => one[0] === '\x0f')!;
    const moved = body.replace('\x01\x01\x01g\x01\x01', `\x03\x01\x01g\x01${String.fromCharCode(sequence)}`);
    expect(await rowsIn(fileOf(recordOf(moved), 9))).toContain(` g,1-${sequence},${read} `);
  });

  it('may have a stream whose length Redis has miscounted', async () => {
    const [body, rows] = samples.find(([one]) => one[0] === '\x0f')!;
    expect(await rowsIn(fileOf(recordOf(body.replace('\xff\x01', '\xff\x03'))))).toBe(rows);
  });

  it('is still read to the end if some values are too long or empty', async () => {
    const long = compressed(300_000);
    const records = [`\0${long}`, `\x12\x01\x02${long}`, '\x02\0'].map(recordOf).join('');
    expect(await rowsIn(fileOf(records + record), 9_999)).toBe(
      'with a value above 64 MiB with an element above 64 MiB without elements v',
    );
  });

  it.each([
    ['offset 9: RDB version 16 is too new', fileOf('', 16)],
    ['hash templates of Redis 8.10', fileOf('\xf2', 15)],
    ['more follows', `${fileOf(record)}${'\0'.repeat(2 ** 21)}x`],
    ['offset 23: it is damaged: its checksum is wrong', fileOf(record).replace('v', 'w')],
    ['the unknown type 99', fileOf('\x63')],
    ["a module's value from a release candidate", fileOf('\x06')],
    ['keys in database 16', fileOf(`\xfe\x10${record}`)],
    ['append-only file', `${fileOf(record)}*1\r\n`],
  ])('that is invalid fails with "%s"', (message, file) => expect(readFile(file)).rejects.toThrow(message));

  it('can be imported into a chosen database only if it contains a single database', async () => {
    expect(await rowsIn(fileOf(`\xfe\x10${record}`), 9, true)).toBe('v');
    await expect(readFile(fileOf(`${record}\xfe\x01${record}`), 9, true)).rejects.toThrow('databases 0 and 1');
  });
});

describe('RESTORE', () => {
  const rounds = new RoundsOnStore(new WasmStore(testOptions()), { valueBytes: 2 ** 21, commitBytes: 2 ** 23 });

  it.each([
    ['a string that claims 4 GB', '\0\x80\xff\xff\xff\xffa'],
    ['a list that claims 2^64 elements', `\x01\x81${'\xff'.repeat(8)}\x01a`],
    ['compressed bytes that claim 4 GB', `\0${compressed(1, 2 ** 32 - 1)}`],
    ['one large bomb', `\0${compressed(500_000)}`],
    ['many small bombs', `\x01\x3f${compressed(4_000).repeat(63)}`],
    ['a repeated member', '\x02\x02\x01a\x01a'],
  ])('refuses %s, and keeps the old value', (_, body) => {
    rounds.call('SET', 'k', 'old');
    expect(rounds.call('RESTORE', 'k', 0, payloadOf(body), 'REPLACE')).toMatchObject({
      reply: { text: 'ERR Bad data format' },
      changes: { effects: [], pages: [], trash: [] },
    });
  });

  it('moves off the main thread before decompressing a large payload', () => {
    const program = ['RESTORE', 'new', '0', payloadOf(`\0${compressed(100_000)}`)];
    const keyspace = new RoundsOnStore(new WasmStore(testOptions())).keyspace();
    const budget = shortBudget({ monotonic: () => 0, cpu: () => 0 });
    expect(runRequest({ program, permissions: 'all' }, keyspace, budget).kind).toBe('overrun');
  });

  it('keeps the order of a small hash', () => {
    const payload = payloadOf('\x04\x03\x01b\0\x01c\0\x01a\0');
    rounds.call('RESTORE', 'ordered', 0, payload);
    expect(rounds.call('DUMP', 'ordered').reply).toBe(payload);
  });

  it('frees the pages of the replaced value, and of a restored value that has already expired', () => {
    const before = rounds.bytes;
    rounds.call('SADD', 'set', ...Array(5_000).keys());
    const payload = rounds.call('DUMP', 'set').reply as string;
    expect(rounds.call('RESTORE', 'set', 0, payload, 'REPLACE').reply).toBe(ok);
    expect(rounds.call('RESTORE', 'set', 1, payload, 'REPLACE', 'ABSTTL').reply).toBe(ok);
    rounds.freeTrash(1_000);
    expect(rounds.bytes).toBe(before);
  });
});
