/** Accepts every login, with the certificate of the nodes. It sends its port to its parent, and ends with it. */
import { readFileSync } from 'node:fs';
import { createServer } from 'node:tls';

const cert = readFileSync(process.env.DISTRIBUTED_TLS_CERT);
const key = readFileSync(process.env.DISTRIBUTED_TLS_KEY);
const server = createServer({ cert, key }, (socket) => {
  socket.on('data', () => socket.write('OK\n'));
  socket.on('error', () => socket.destroy());
});
server.listen({ host: '127.0.0.1', port: 0, backlog: 4_096 }, () => process.send(server.address().port));
process.on('disconnect', () => process.exit());
