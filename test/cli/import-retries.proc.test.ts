/** What `distributed import` sends again, and when it gives up, on scripted nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { writeLarge } from '../../src/apps/transfer/large-writes.js';
import { parseAddress } from '../../src/client/address.js';
import { messages } from '../../src/shared/protocol/commands.js';
import { freePort, runProgram, until } from '../support/cluster.js';
import { FakeNode } from './fake-node.js';

const input = ['a', 'b', 'c'].map((key) => `${JSON.stringify({ key, value: '1', ttlMs: 1e6 })}\n`).join('');
const run = (...addresses: string[]) => runProgram(['import', '-', '--at', addresses.join(',')], { input });

async function start(script: FakeNode['script']): Promise<FakeNode> {
  const node = await new FakeNode().start();
  onTestFinished(() => node.kill());
  node.script = (line) => script(line) ?? (line.startsWith('EXISTS') ? '(integer) 0' : undefined);
  return node;
}

const setsOf = ({ received }: FakeNode): string[][] =>
  received.filter((line) => line.startsWith('SET')).map((line) => line.split(' '));

it.each([
  messages.noLeader,
  'undecided',
  'die',
])('import continues in order on the next node after this fault: %s', async (fault) => {
  const first = await start((line) => (line.startsWith('SET "b"') ? fault : undefined));
  const second = await start(() => undefined);
  expect(await run(first.address, second.address)).toMatchObject({ code: 0, stdout: 'copied 3 keys, skipped 0\n' });
  expect(setsOf(second).map(([, key]) => key)).toEqual(['"b"', '"c"']);
});

it('import waits for all replies before it switches nodes, so that a delayed SET cannot overwrite a later SET', async () => {
  const first = await start((line) =>
    line.startsWith('SET "b"') ? messages.noLeader : line.startsWith('SET "c"') ? 'silent' : undefined,
  );
  const second = await start(() => undefined);
  const running = run(first.address, second.address);
  await vi.waitUntil(() => setsOf(first).length === 3, 60_000);
  // A client that does not wait is at the next node long before this.
  await sleep(500);
  expect([first.connections, setsOf(second)]).toEqual([1, []]);
  first.write(messages.noLeader);
  expect(await running).toMatchObject({ code: 0, stdout: 'copied 3 keys, skipped 0\n' });
  expect(setsOf(second).map(([, key]) => key)).toEqual(['"b"', '"c"']);
});

it('waits for the reply to a large write only while the node reports a key reservation', async () => {
  const answers = ['{"reservedMs":20000}', '{"reservedMs":44000}', '{"reservedMs":null}'];
  const node = await start((line) => (line === 'STATUS' ? answers.shift() : 'silent'));
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const outcome = writeLarge([parseAddress(node.address)], ['SET', 'a', '1']).catch(String);
  await until('the write has arrived', 10_000, () => node.received.length > 0);
  for (const left of [2, 1, 0]) {
    vi.advanceTimersByTime(24_000);
    await until('the node was asked', 10_000, () => answers.length === left && node.connections === 1);
  }
  vi.advanceTimersByTime(9_000);
  expect(await outcome).toContain(`UNKNOWN ${node.address}: no answer for 30 s`);
});

it('import sends a key’s remaining TTL with each retry', async () => {
  let refusals = 5;
  const node = await start((line) => (line.startsWith('SET "a"') && refusals-- > 0 ? messages.noLeader : undefined));
  expect(await run(node.address)).toMatchObject({ code: 0 });
  const ttls = setsOf(node).flatMap(([, key, , , ms]) => (key === '"a"' ? [Number(ms)] : []));
  expect(ttls.at(-1)).toBeLessThan(ttls[0]!);
});

it('does not retry after a disk-full error, and reports how many keys were copied', async () => {
  const node = await start((line) => (line.startsWith('SET "b"') ? messages.diskFull : undefined));
  const { code, stderr } = await run(node.address);
  expect(stderr).toContain(`cannot write "b": ${messages.diskFull} (2 keys were copied`);
  expect([code, setsOf(node).length]).toEqual([1, 3]);
});

it('waits for a node that has no cluster yet, but not for an address at which nothing listens', async () => {
  let greetings = 2;
  const node = await start((line) => (line === 'STATUS' && greetings-- > 0 ? '{"cluster":null}' : undefined));
  expect(await run(node.address)).toMatchObject({ code: 0 });
  const address = `127.0.0.1:${await freePort()}`;
  const stderr = `distributed: no node answers: ${address}: connection refused\n`;
  expect(await run(address)).toMatchObject({ code: 1, stderr });
});

it('import tells the user to log in if the node requires authentication', async () => {
  const node = await start((line) => (line === 'MEMBERS' ? messages.notLoggedIn : undefined));
  expect((await run(node.address)).stderr).toBe(
    `distributed: no node serves this user: ${node.address}: log in first: pass --user and the name of a user\n`,
  );
});
