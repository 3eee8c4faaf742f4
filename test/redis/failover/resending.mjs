/**
 * `node resending.mjs PORT`: which commands the clients of docs/reference/redis.md send again. Each reaches the only
 * node through a proxy, which answers a write with TRYAGAIN, another with CLUSTERDOWN, and ends the connection at a
 * third. Prints what became of the three: `resent`, or the error.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { run } from './snippets.mjs';

const port = process.argv[2];
const mishaps = ['TRYAGAIN', 'CLUSTERDOWN', 'close'];

async function outcomes(version, name) {
  let mishap;
  const proxy = createServer((client) => {
    const node = connect(Number(port), '127.0.0.1').on('error', () => {});
    // The node names its own port as that of the leader. Both ports have five digits.
    node.setEncoding('latin1').on('data', (text) => client.write(text.replaceAll(port, own), 'latin1'));
    client.on('error', () => {}).on('close', () => node.destroy());
    client.on('data', (bytes) => {
      if (!mishap || !bytes.includes('probe')) return node.write(bytes);
      if (mishap === 'close') client.destroy();
      else client.write(`-${mishap} nothing was done\r\n`);
      mishap = undefined;
    });
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  const own = String(proxy.address().port);
  const client = await run('docs/reference/redis.md', name, { ports: [own], version });
  client.on?.('error', () => {});
  const shown = ({ message }) => /TRYAGAIN|CLUSTERDOWN/i.exec(message)?.[0].toUpperCase() ?? message;
  const all = [];
  for (const next of mishaps) {
    mishap = next;
    all.push(await client.incr('probe').then(() => 'resent', shown));
  }
  return all;
}

const titles = [
  ...['ioredis redis', 'ioredis-5 redis', 'ioredis-5 one', 'ioredis cluster', 'redis sentinel', 'redis redisCluster'],
  ...['@valkey/valkey-glide glide', '@valkey/valkey-glide glideOne'],
];
const results = {};
for (const title of titles) results[title] = await outcomes(...title.split(' '));
console.log(JSON.stringify(results));
process.exit(0);
