/** The number of writes that published messages cost, over RESP and HTTP. */
import { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import type { Readable } from 'node:stream';
import { expect, it, onTestFinished, vi } from 'vitest';
import { RealSocket } from '../../../src/shared/env/real-socket.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { until } from '../../support/cluster.js';
import { smallNode } from './small-node.js';
import { call, open } from './support.js';

const messages = Array.from({ length: 256 }, (_, i) => `<${i}>`);

/** Resolves with a function that returns the messages so far, once the subscription is confirmed. */
async function listen(stream: Readable): Promise<() => string[]> {
  let text = '';
  onTestFinished(() => void stream.destroy());
  stream.on('data', (chunk) => {
    text += chunk;
  });
  await until('the confirmation', 60_000, () => text !== '');
  return () => text.match(/<\d+>/g) ?? [];
}

it.each([
  'subscribe',
  'psubscribe',
])('pipelined messages reach %s clients in only a few socket writes', async (command) => {
  const { url, port } = await smallNode();
  const sockets = Array.from({ length: 50 }, () => connect(port, '127.0.0.1'));
  for (const socket of sockets) socket.write(respRequest([command, 'news']));
  const streams = await Promise.all(sockets.map(() => open(`${url}/${command}/news`)));
  const heard = await Promise.all([...sockets, ...streams].map(listen));
  const { mock } = vi.spyOn(RealSocket.prototype, 'writeLatin1');
  const { body } = await call(
    `${url}/pipeline`,
    messages.map((text) => ['PUBLISH', 'news', text]),
  );
  expect(body).toEqual(messages.map(() => ({ result: 100 })));
  await until('the messages', 60_000, () => heard.every((of) => of().length >= messages.length));
  for (const of of heard) expect(of()).toEqual(messages);
  expect(mock.calls.length).toBeLessThan(8 * heard.length);
});

it('buffers events in large blocks for an HTTP subscriber that does not read', async () => {
  const { url } = await smallNode();
  const stream = await open(`${url}/subscribe/news`);
  await call(url, ['PUBLISH', 'news', 'fills the socket buffers'.padEnd(10_000_000)]);
  const { mock } = vi.spyOn(ServerResponse.prototype, 'write');
  for (const text of messages) await call(url, ['PUBLISH', 'news', text]);
  const heard = await listen(stream);
  await until('the messages', 60_000, () => heard().length >= messages.length);
  expect(heard()).toEqual(messages);
  expect(mock.calls.filter(([text]) => text.includes('<')).length).toBeLessThan(10);
});

it('writes a queued message before later replies, and before it closes the connection', async () => {
  const socket = connect((await smallNode()).port, '127.0.0.1');
  const lines = [
    'HELLO 3',
    'SUBSCRIBE own',
    'PUBLISH own <1>',
    'ECHO <2>',
    'CLIENT REPLY OFF',
    'PUBLISH own <3>',
    'QUIT',
  ];
  socket.write(lines.map((line) => respRequest(line.split(' '))).join(''));
  expect((await socket.toArray()).join('')).toMatch(/<1>\r\n:1\r\n.*<2>.*<3>/s);
});
