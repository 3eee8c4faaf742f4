/**
 * The baseline of the cluster benchmark: a bare Node.js TCP server that answers `OK` to each line and does nothing
 * else. Its throughput shows what sockets cost on a machine.
 *
 * It runs as a child process, and ends with its parent. Its arguments are the port, and for TLS the files of a
 * certificate and its key.
 */
import { readFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';

const NEWLINE = 10;
const LINES = 65_536;
const replies = Buffer.alloc('OK\n'.length * LINES, 'OK\n');

function answer(socket: Socket): void {
  socket.on('data', (chunk) => {
    let lines = 0;
    for (let i = 0; i < chunk.length; i++) if (chunk[i] === NEWLINE) lines++;
    for (; lines > 0; lines -= LINES) socket.write(replies.subarray(0, 'OK\n'.length * Math.min(lines, LINES)));
  });
  socket.on('error', () => {});
}

const [cert, key] = process.argv.slice(3).map((file) => readFileSync(file));
const server = cert ? createTlsServer({ cert, key, noDelay: true }, answer) : createServer({ noDelay: true }, answer);
server.listen({ port: Number(process.argv[2]), host: '127.0.0.1' }, () => process.stdout.write('ready\n'));
process.on('disconnect', () => process.exit(0));
