/**
 * Each string command that reads, on a real node: in both protocols; alone, behind a write and in a transaction; with
 * replies just below and above 1, 8 and 64 MiB.
 */
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { respRequest } from '../../src/shared/protocol/resp-client.js';
import { Cluster } from '../support/cluster.js';
import { RespConnection } from './play.js';
import { newestVersion } from './server.js';

const MIB = 1024 ** 2;
let cluster: Cluster;
let redis: RespConnection;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, steady: true, args: ['--request-timeout', '120s'] });
  await newestVersion(cluster.nodes[0]!);
  redis = new RespConnection(cluster.nodes[0]!.port);
});
afterAll(async () => {
  redis?.close();
  await cluster?.stop();
});

/** Sends the commands in one packet, and returns the last reply. */
async function ask(...commands: string[]): Promise<string> {
  redis.send(commands.map((command) => respRequest(command.split(' '))).join(''));
  for (let i = 1; i < commands.length; i++) expect((await redis.reply())[0]).toMatch(/[+:]/);
  return redis.reply();
}

/** A reply, with each value replaced by its length. */
const outline = (reply: string): string => reply.replace(/vvvvv+/g, ({ length }) => `<${length}>`);

// The largest value has 64 MiB, so its reply is just above that.
describe.each([
  MIB - 200,
  MIB + 200,
  8 * MIB - 200,
  8 * MIB + 200,
  64 * MIB - 200,
  64 * MIB,
])('reading %i bytes', (bytes) => {
  const bulk = (length: number): string => `$${length}\r\n<${length}>\r\n`;
  const eighths = ' eighth'.repeat(8);
  const restore = async () => expect(await ask('COPY original k REPLACE')).toBe(':1\r\n');

  beforeAll(async () => {
    await ask(`SET original ${'v'.repeat(bytes)}`, `SET eighth ${'v'.repeat(bytes / 8)}`);
    await restore();
  });

  const options = { tags: bytes > 2 * MIB ? ['slow'] : [] };
  const replaces = /^(GETDEL|GETSET|SET)/;
  it.each([
    ...['GET k', 'GETRANGE k 0 -1', 'SUBSTR k 0 -1', 'GETEX k EX 9999', 'GETDEL k', 'GETSET k x', 'SET k x GET'].map(
      (command) => [command, bulk(bytes)],
    ),
    ['MGET k', `*1\r\n${bulk(bytes)}`],
    [`MGET${eighths}`, `*8\r\n${bulk(bytes / 8).repeat(8)}`],
    ['STRLEN k', `:${bytes}\r\n`],
    ['GETBIT k 1', ':1\r\n'],
    ['BITCOUNT k -1 -1', ':5\r\n'],
    ['BITPOS k 1', ':1\r\n'],
    ['BITFIELD_RO k GET u8 8', '*1\r\n:118\r\n'],
  ])('RESP: %s', options, async (command, expected) => {
    for (const commands of [[command], ['INCR n', command], ['MULTI', command, 'EXEC']]) {
      expect(outline(await ask(...commands))).toBe(commands.length === 3 ? `*1\r\n${expected}` : expected);
      if (replaces.test(command)) await restore();
    }
  });

  it.each([
    ...['GET k', 'GET k STALE', 'MGET k', 'ENTRY k', 'GETRANGE k 0 -1', 'GETEX k EX 9999'].map(
      (one) => [one, 1] as const,
    ),
    [`MGET${eighths}`, 8] as const,
    [`ENTRY${eighths}`, 8] as const,
  ])('line protocol: %s', options, async (command, values) => {
    const client = await cluster.nodes[0]!.connect();
    for (const before of [[], ['INCR n'], ['BEGIN']]) {
      const reply = outline((await client.askAll([...before, command])).at(-1)!);
      const isInTransaction = before[0] === 'BEGIN';
      // GETEX writes its key, and a transaction writes values of at most 1 MiB.
      const maxBytes = isInTransaction && command.startsWith('GETEX') ? MIB : 8 * MIB;
      if (isInTransaction && command.includes('STALE')) expect(reply).toMatch(/^ERR .*transaction/);
      else if (bytes > maxBytes) expect(reply).toMatch(/^ERR too-large/);
      else expect(reply.split(`"<${bytes / values}>"`), reply).toHaveLength(values + 1);
    }
    client.close();
  });
});

it('answers a STRLEN pipelined after a write while another client grows the value to 64 MiB', {
  tags: ['slow'],
}, async () => {
  const writer = new RespConnection(cluster.nodes[0]!.port);
  await ask('DEL k');
  writer.send(respRequest(['SETRANGE', 'k', String(64 * MIB - 1), 'x']));
  let reply = ':0\r\n';
  while (reply === ':0\r\n') reply = await ask('INCR n', 'STRLEN k');
  expect([reply, await writer.reply()]).toEqual(Array(2).fill(`:${64 * MIB}\r\n`));
  writer.close();
});
