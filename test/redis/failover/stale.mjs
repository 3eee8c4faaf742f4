/**
 * `node stale.mjs PACKAGE ADDRESS DEAD-PORT`: a client for Redis Cluster whose first answer names a dead leader, as
 * that of a node does which has not noticed the death yet. Prints the reply to a write.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { writerOf } from './writers.mjs';

const [name, address, deadPort] = process.argv.slice(2);
const [host, port] = address.split(':');
let isStale = false;
const proxy = createServer((client) => {
  const node = connect(Number(port), host).on('error', () => {});
  client.on('error', () => {}).pipe(node);
  node.on('data', (bytes) => {
    const text = bytes.toString('latin1');
    const answer = isStale ? text.replace(`:${port}\r\n`, `:${deadPort}\r\n`) : text;
    if (answer !== text) isStale = false;
    client.write(answer, 'latin1');
  });
}).listen(0, host);
await once(proxy, 'listening');

const cluster = await writerOf(`${name} cluster`, [{ host, port: proxy.address().port }]);
isStale = true;
cluster.emit('error', new Error('the connection is lost'));
for (;;) {
  await new Promise((wake) => setTimeout(wake, 50));
  const reply = await cluster.set('stale', name).catch(() => {});
  if (reply && !isStale) {
    console.log(reply);
    process.exit(0);
  }
}
