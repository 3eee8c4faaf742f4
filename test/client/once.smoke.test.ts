import { describe, expect, it } from 'vitest';
import { faked } from './faked.js';

const incr = ['INCR', 'n'];

/** A client with a session, and the FROM of each command that its node has got. */
async function inSession() {
  const fake = await faked();
  await fake.client.session();
  return { ...fake, froms: () => fake.node.received.slice(1).map((line) => Number(line.split(' ')[3])) };
}

describe('Client.once', () => {
  it('never lets the node discard the reply of a command that is still in flight', async () => {
    const { client, froms } = await inSession();
    await Promise.all([client.once(1, incr), client.once(2, incr), client.once(3, incr, 2)]);
    await client.once(4, incr);
    expect(froms()).toEqual([1, 1, 2, 4]);
  });

  it.each([
    ['UNKNOWN timeout', 1],
    ['ERR no-leader', 1],
    ['ERR not-an-integer', 2],
  ])('after %s for sequence 1, sends %i as the lowest unanswered sequence', async (reply, lowest) => {
    const { client, node, froms } = await inSession();
    node.script = () => (node.received.length === 2 ? `${reply} why` : undefined);
    await expect(client.once(1, incr)).rejects.toThrow('why');
    for (const sequence of [2, 1, 3]) await client.once(sequence, incr);
    expect(froms()).toEqual([1, lowest, 1, 3]);
  });

  it("stays within the node's window of 256 stored replies", async () => {
    const { client, froms } = await inSession();
    const sequences = Array.from({ length: 300 }, (_, i) => i + 1);
    await Promise.all(sequences.map((sequence) => client.once(sequence, incr)));
    expect(froms()).toEqual(sequences.map((sequence) => Math.max(1, sequence - 255)));
  });
});
