/** Reads the body of a request once there is memory for it. Until then its bytes wait in the socket. */
import type { IncomingMessage } from 'node:http';
import type { Allocation } from '../server/clients/memory/pool.js';
import type { HttpConnection } from './connection.js';
import { tooLarge } from './limits.js';

/** A body up to this size never waits for memory, because one socket read delivers this much anyway. */
const smallBytes = 65_536;
/** Larger bodies, and those of unknown length, use a separate pool so that a slow upload delays no small request. */
const largeBytes = 1024 ** 2;
/** A body is in memory twice: as text, and as RESP for the commands in flight. */
const copies = 2;

/** Reads a request's body as Latin-1 text. Never settles if the connection closes first. */
export function readBody(client: HttpConnection, request: IncomingMessage, maxBytes: number): string | Promise<string> {
  const contentLength = Number(request.headers['content-length'] ?? 0);
  if (contentLength > maxBytes) throw tooLarge('body', maxBytes);
  if (contentLength === 0 && request.headers['transfer-encoding'] === undefined) return '';
  const allocation = contentLength > 0 && contentLength <= largeBytes ? client.allocation : client.largeAllocation;
  return new Promise((resolve, reject) => {
    let body = '';
    let cost = 0;
    const add = (chunk: Buffer): void => {
      body += chunk.toString('latin1');
      client.allowTimeFor(chunk.length);
      // Count at least 64 bytes per chunk, because each piece of a concatenated string has a fixed overhead.
      cost += Math.max(copies * chunk.length, 64);
      if (body.length <= maxBytes && cost <= 2 * copies * maxBytes)
        return void reserve(client, allocation, request, cost);
      request.off('data', add);
      body = '';
      reject(tooLarge('body', maxBytes));
    };
    request.on('data', add).on('end', () => {
      resolve(body);
      body = '';
    });
    reserve(client, allocation, request, copies * contentLength);
  });
}

function reserve(client: HttpConnection, allocation: Allocation, request: IncomingMessage, bytes: number): void {
  if (bytes <= allocation.bytes || client.phase === 'closing') return;
  if (bytes <= copies * smallBytes) return void allocation.resize(bytes);
  const onGranted = (): void => {
    client.setAwaitsMemory(false);
    request.resume();
  };
  const waits = !allocation.pool.reserve(allocation, bytes, onGranted);
  client.setAwaitsMemory(waits);
  if (waits) request.pause();
}
