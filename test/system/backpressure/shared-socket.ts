/** A proxy that turns each of its connections into a virtual one, so that any case can run on a shared socket. */
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { Connection } from '../../../src/client/connection.js';
import { Multiplexer } from '../../../src/client/core/multiplexer.js';
import { realPlatform } from '../../../src/client/core/real-platform.js';

const newline = Buffer.from('\n');

export async function startMultiplexingProxy(nodePort: number) {
  const multiplexer = new Multiplexer(realPlatform(Connection.dial));
  const forward = async (socket: Socket): Promise<void> => {
    const wire = await multiplexer.open({ host: '127.0.0.1', port: nodePort }, 60_000);
    // A write for each of a million replies would block this process, which also times the other clients.
    const replies: Buffer[] = [];
    const flush = () => socket.write(Buffer.concat(replies.splice(0)));
    const reply = (line: Buffer) => replies.push(line, newline) === 2 && queueMicrotask(flush);
    wire.on({ reply, closed: () => queueMicrotask(() => socket.end()) });
    socket.on('data', (chunk) => wire.send(chunk)).on('close', () => wire.close());
  };
  const server = createServer({ noDelay: true }, (socket) => {
    socket.on('error', () => socket.destroy());
    forward(socket).catch(() => socket.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() };
}
