/** The resident memory of a follower whose clients do not read their replies. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster, residentBytes, until } from '../../support/cluster.js';
import { dial, exchange } from '../../support/line-client.js';

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ steady: true, args: ['--request-timeout', '60s'] });
});
afterAll(() => cluster?.stop());

it('clients that ask for large values and do not read cost little memory, while another client is served', async () => {
  const node = cluster.node(2);
  expect((await exchange(node.port, [`SET big ${'x'.repeat(1_048_576)}\n`])).text).toBe('OK\n');
  const other = await node.connect();
  const before = residentBytes(node.pid);
  const crowd = Array.from({ length: 24 }, (_, i) => {
    const { socket } = dial(node.port);
    socket.pause();
    socket.write(`${i % 2 === 0 ? 'SET other 1\n' : ''}${'GET big\n'.repeat(120)}`);
    return socket;
  });
  let maximum = 0;
  let samples = 0;
  await until('a hundred looks at the memory, while others are served', 20_000, async () => {
    expect(await other.ask('GET nothing')).toBe('(nil)');
    maximum = Math.max(maximum, residentBytes(node.pid) - before);
    return ++samples >= 100;
  });
  for (const socket of crowd) socket.destroy();
  other.close();
  // The replies total almost 3 GiB.
  expect(maximum).toBeLessThan(300 * 1024 * 1024);
});

it('a node slows down a client that sends without reading, and does not buffer its replies', async () => {
  const node = cluster.node(2);
  const value = 'x'.repeat(65_536);
  expect((await exchange(node.port, [`SET slow ${value}\n`])).text).toBe('OK\n');
  const before = residentBytes(node.pid);
  const count = 6000;
  const { socket } = dial(node.port);
  socket.pause();
  socket.write('GET slow\n'.repeat(count));
  let maximum = 0;
  let samples = 0;
  const other = await node.connect();
  await until('thirty looks at the memory, while others are served', 20_000, async () => {
    expect(await other.ask('GET slow')).toBe(`"${value}"`);
    maximum = Math.max(maximum, residentBytes(node.pid) - before);
    return ++samples >= 30;
  });
  other.close();
  expect(maximum).toBeLessThan(120 * 1024 * 1024);
  let received = 0;
  await new Promise<void>((resolve) => {
    socket.on('data', (chunk) => {
      received += chunk.length;
      if (received === count * (value.length + 3)) resolve();
    });
    socket.resume();
  });
  socket.destroy();
});
