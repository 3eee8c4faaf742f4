/** The stream between a program and its embedded node. */
import { once } from 'node:events';
import { MessageChannel } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { PortStream } from '../../../src/node/embed/port-stream.js';

test('the client ends its side of the stream automatically when the node ends its side', async () => {
  const { port1, port2 } = new MessageChannel();
  const [node, client] = [new PortStream(port1, { allowHalfOpen: true }), new PortStream(port2)];
  node.resume();
  client.resume();
  node.end('last');
  await once(client, 'end');
  await new Promise((resolve) => void setImmediate(resolve));
  expect(client.writableEnded).toBe(true);
  if (!node.closed) await once(node, 'close');
});

test('a message transfers only its own bytes, not the rest of their buffer', async () => {
  const { port1, port2 } = new MessageChannel();
  const stream = new PortStream(port1);
  for (const bytes of [Buffer.from('short'), Buffer.alloc(100_000, 'long')]) {
    stream.write(bytes);
    const [message] = (await once(port2, 'message')) as [Uint8Array];
    expect(bytes.equals(message)).toBe(true);
    expect(message.buffer.byteLength).toBe(bytes.length);
  }
  stream.destroy();
});
