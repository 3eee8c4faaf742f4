/** After a recovery revisions are microseconds since 2025, far above 32 bits. Every use of one must cope. */
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { Reader, startNode } from '../../../dist/node/embed/embed.js';
import { freePort, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { LineClient } from '../../support/line-client.js';
import { unpack } from '../../support/released.js';

async function expectLineProtocol(port: number, store: string, revision: number): Promise<void> {
  const [one, other] = [await LineClient.connect(port), await LineClient.connect(port)];
  const numberIn = async (line: string) => Number(/\d{12,}/.exec(await one.ask(line))?.[0]);
  expect(await numberIn('GET a STALE')).toBeGreaterThanOrEqual(revision);
  const session = await numberIn('SESSION');
  expect(session).toBeGreaterThan(revision);
  expect(await one.ask('SEQ 1 INCR n')).toBe('(integer) 1');
  expect(await other.askAll([`SESSION ${session}`, 'SEQ 1 INCR n'])).toEqual(['OK', '(integer) 1']);
  expect(await one.askAll(['BEGIN', 'GET a', 'SET b 1', 'COMMIT'])).toEqual(['OK', '"1"', 'OK', 'OK']);
  await one.askAll(['BEGIN', 'GET a', 'SET b 2']);
  await other.ask('SET a 2');
  expect(await one.ask('COMMIT')).toMatch(/^ERR conflict/);
  if (store === 'wasm') {
    const [[, own]] = JSON.parse(await one.ask('ENTRY a')).entries;
    expect(await one.ask(`ATOMIC IFREV a ${own - 2 ** 32} SET a 3`)).toBe('{"failed":0}');
    const stamped = await numberIn(`ATOMIC IFREV a ${own} STAMP a "" 0`);
    expect(await one.ask('GET a')).toBe(`"${String(stamped).padStart(16, '0')}"`);
    expect(JSON.parse(await one.ask(`CHANGES AFTER ${own} a`)).changes).toMatchObject([{ 3: stamped }]);
    expect(await one.ask('CHANGES AFTER 5 a')).toMatch(/^ERR compacted/);
  }
  one.close();
  other.close();
}

it.each([
  'wasm',
  'js',
] as const)('readers, sessions and transactions continue after a recovery (store: %s)', async (store) => {
  const dataDir = join(temporaryDirectory(), 'node');
  unpack('0.2', 'folder', dataDir);
  expect(await runProgram(['recover', '--data-dir', dataDir, '--yes'], { deadlineMs: 90_000 })).toMatchObject({
    code: 0,
  });
  const port = await freePort();
  const node = await startNode({ dataDir, port, store, requestTimeoutMs: 60_000, log: () => {} });
  try {
    await node.client().set('a', '1');
    const revision =
      store === 'wasm' ? await node.revision() : ((await node.client().status()) as { revision: number }).revision;
    expect(revision).toBeGreaterThan(2 ** 44);
    if (store === 'wasm') {
      const status = async () => (await node.client().status()) as { dataVersion: number };
      await until('the data version of locks', 60_000, async () => (await status()).dataVersion >= 6);
      expect(Number(await node.db().withLock('lock', async ({ token }) => token))).toBeGreaterThan(revision);
      const reader = new Reader(await node.reader());
      await reader.atLeast(revision);
      expect([String(reader.get('a')), reader.revision >= revision]).toEqual(['1', true]);
      await expect(reader.atLeast(revision + 2 ** 32, 10)).rejects.toThrow(/has not reached/);
    }
    await expectLineProtocol(port, store, revision);
  } finally {
    await node.stop();
    removeDirectory(dataDir);
  }
}, 200_000);
