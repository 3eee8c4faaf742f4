/**
 * The clients of docs/reference/redis.md that log in over TLS: `node secure.mjs PACKAGE CA ADDRESS…`. The user `app`
 * has the password `secret`, and permissions for keys that begin with `app:`.
 */
import assert from 'node:assert/strict';
import { run } from '../failover/snippets.mjs';

const [version, ca, ...addresses] = process.argv.slice(2);
const ports = addresses.map((address) => address.split(':')[1]);
const documented = (name, password, edit) =>
  run('docs/reference/redis.md', name, { ports, version, ca, password, edit });

/** On a busy machine, the handshake and the check of the password outlast the short timeouts of the page. */
const patient = (code) =>
  code
    .replace(/(sentinelCommandTimeout|socketTimeout): \w+/g, '$1: 60_000')
    .replace('slotsRefreshInterval', 'slotsRefreshTimeout: 60_000, $&');

const isIoredis = version.startsWith('io');
const names = isIoredis
  ? ['tlsOne', 'tlsRedis', 'tlsCluster']
  : ['tlsClient', 'tlsRedisCluster', ...(version === 'redis-4' ? [] : ['tlsSentinel'])];
for (const name of names) {
  const client = await documented(name, 'secret', patient);
  assert.equal(await client.set(`app:${name}`, 'a value'), 'OK');
  assert.equal(await client.get(`app:${name}`), 'a value');
  await assert.rejects(client.get('other'), /NOPERM/);
}

const refusal = isIoredis
  ? documented('tlsOne', 'wrong').then((client) => new Promise((_, reject) => client.on('error', reject)))
  : documented('tlsClient', 'wrong', (code) => code.replace('tls: true', '$&, reconnectStrategy: false'));
await assert.rejects(refusal, /WRONGPASS/);
process.exit(0);
