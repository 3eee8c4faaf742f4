/** Commands of several steps, on a node whose answers the test decides. */
import { expect, it } from 'vitest';
import type { Socket } from '../../src/env/env.js';
import type { Node } from '../../src/node/node.js';
import { keys } from '../../src/redis/listing/listing.js';
import { Procedures } from '../../src/redis/procedures.js';
import { Failure } from '../../src/redis/reply.js';

/** Answers each line that the node's own client sends with the next of these. */
function procedures(answers: string[]): Procedures {
  const accept = (client: Socket): void =>
    client.on({
      data: () => client.writeLatin1(`${answers.shift()!}\n`),
      end: () => {},
      drain: () => {},
      close: () => {},
    });
  const env = { random: { float: () => 0.5 }, clock: { wall: () => 0 }, timers: { defer: () => {} } };
  const host = { env: { ...env, threads: { open: () => {} } }, connections: { accept }, peers: { on() {} } };
  return new Procedures(host as unknown as Node);
}

it('KEYS ends if the keys go while it lists them in smaller parts', async () => {
  const tooLarge = 'ERR too-large reply of more than 8388608 bytes; ask for less at a time';
  const all = procedures([tooLarge, '[]', '["again"]']);
  expect(await all.run(keys, ['KEYS', '*'], 'all')).toEqual([]);
});

it('KEYS with more bytes than a node can answer at once is refused', async () => {
  const page = JSON.stringify(Array.from({ length: 1_000 }, () => 'k'.repeat(4_000)));
  const all = procedures([...Array.from({ length: 10 }, () => page), '[]']);
  const reply = await all.run(keys, ['KEYS', '*'], 'all');
  expect(reply).toEqual(new Failure('ERR reply of more than 33554432 bytes; use SCAN'));
});
