/** Requests that wait for the memory of their replies, against a link that a stand-in for the node answers. */
import { expect, it } from 'vitest';
import { execute } from '../../src/rest/admission.js';
import { HttpConnection } from '../../src/rest/connection.js';
import { maxWaitSeconds } from '../../src/rest/limits.js';
import { Link } from '../../src/rest/link.js';
import { HttpMemory } from '../../src/rest/memory.js';
import { fake } from '../support/fake.js';

const budget = 32 * 1024 ** 2;
const reply = `$20000\r\n${'v'.repeat(20_000)}\r\n`;

async function sentWhileFull(command: string) {
  const memory = new HttpMemory(budget);
  memory.add(2 * budget);
  const client = new HttpConnection(fake({ on() {} }), undefined, memory);
  const link = new Link('', fake({}));
  const node = { runs: 0, isRevoked: false };
  const data = () => {
    node.runs++;
    for (const part of [reply.slice(0, 100), reply.slice(100, 18_000), reply.slice(18_000)]) link.writeLatin1(part);
  };
  const check = () => {
    if (node.isRevoked) throw new Error('revoked');
  };
  link.on(fake({ data }));
  Object.assign(client, { session: { link, check } });
  const replies = execute(client, [command.split(' ')]);
  await new Promise(setImmediate);
  return { memory, client, node, replies };
}

it.each([
  ['LPOP k', 0, 1],
  ['SET k v get', 0, 1],
  ['SET k get', 1, 1],
  ['GET k', 1, 2],
])('%s runs %i times while memory is full, and %i times in all', async (command, before, after) => {
  const { memory, client, node, replies } = await sentWhileFull(command);
  expect(node.runs).toBe(before);
  memory.add(-budget);
  expect([await replies, node.runs, client.heldBytes]).toEqual([[reply], after, reply.length]);
});

it('refuses a write without running it if it waits too long, or its token is revoked meanwhile', async () => {
  const [late, revoked] = [await sentWhileFull('LPOP k'), await sentWhileFull('LPOP k')];
  for (let i = 0; i <= maxWaitSeconds; i++) late.memory.tick();
  await expect(late.replies).rejects.toMatchObject({ status: 503 });
  revoked.node.isRevoked = true;
  for (const { memory } of [late, revoked]) memory.add(-budget);
  await expect(revoked.replies).rejects.toThrow('revoked');
  expect([late.node.runs, revoked.node.runs]).toEqual([0, 0]);
});
