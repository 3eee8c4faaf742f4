/** Reads the body of a request once there is memory for it. Until then its bytes wait in the socket. */
import type { IncomingMessage } from 'node:http';
import type { HttpConnection } from './connection.js';
import { tooLarge } from './limits.js';

/** One read of a socket delivers so much anyway, so a body of up to this size never waits. */
const smallBytes = 65_536;
/** The body is kept as text, and the commands under way a second time as RESP. */
const copies = 2;

/** Resolves with Latin-1 text. Never settles if the connection closes first. */
export function readBody(client: HttpConnection, request: IncomingMessage, maxBytes: number): string | Promise<string> {
  const announced = Number(request.headers['content-length'] ?? 0);
  if (announced > maxBytes) throw tooLarge('body', maxBytes);
  if (announced === 0 && request.headers['transfer-encoding'] === undefined) return '';
  return new Promise((resolve, reject) => {
    let body = '';
    let cost = 0;
    const add = (chunk: Buffer): void => {
      body += chunk.toString('latin1');
      client.allowTimeFor(chunk.length);
      // Each piece of a string takes memory of its own, however short it is.
      cost += Math.max(copies * chunk.length, 64);
      if (body.length <= maxBytes && cost <= 2 * copies * maxBytes) return void reserve(client, request, cost);
      request.off('data', add);
      body = '';
      reject(tooLarge('body', maxBytes));
    };
    request.on('data', add).on('end', () => {
      resolve(body);
      body = '';
    });
    reserve(client, request, copies * announced);
  });
}

function reserve(client: HttpConnection, request: IncomingMessage, bytes: number): void {
  const { lease } = client;
  if (bytes <= lease.bytes || client.phase === 'closing') return;
  if (bytes <= copies * smallBytes) return void lease.resize(bytes);
  const granted = (): void => {
    client.awaitsMemory = false;
    request.resume();
  };
  client.awaitsMemory = !lease.pool.reserve(lease, bytes, granted);
  if (client.awaitsMemory) request.pause();
}
