/** No client sends its password in plain text to a node that requires TLS. */
import { once } from 'node:events';
import { type AddressInfo, createServer, connect as dial } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { parseAddress } from '../../src/client/address.js';
import { Client, connect } from '../../src/client/client.js';
import { Cluster, removeDirectory, runProgram, temporaryDirectory } from '../support/cluster.js';

const folder = temporaryDirectory();
const password = 'the-secret-of-app';
let cluster: Cluster;
let at: string;
/** What clients have sent to the node. */
let sent = '';
const tap = createServer((client) => {
  const node = dial(cluster.node(1).port, '127.0.0.1');
  client.on('data', (bytes) => (sent += bytes.toString('latin1')));
  client.pipe(node).pipe(client);
  client.on('error', () => {}).on('close', () => node.destroy());
  node.on('error', () => client.destroy());
});

beforeAll(async () => {
  for (const args of [['ca'], ['node', '1', '127.0.0.1']]) await runProgram(['cert', ...args, '--dir', folder]);
  const files = { cert: 'node-1.pem', key: 'node-1.key', ca: 'ca.pem' };
  const args = Object.entries(files).flatMap(([flag, file]) => [`--tls-${flag}`, join(folder, file)]);
  cluster = await Cluster.start({ size: 1, idle: true, args });
  await cluster.node(1).start();
  await once(tap.listen(0, '127.0.0.1'), 'listening');
  at = `127.0.0.1:${(tap.address() as AddressInfo).port}`;
});
beforeEach(() => {
  sent = '';
});
afterAll(async () => {
  tap.close();
  await cluster?.stop();
  removeDirectory(folder);
});

function expectNoPassword(): void {
  expect(sent).not.toBe('');
  expect(sent).not.toContain(password);
}

it('connect and Client do not log in', async () => {
  const db = connect(at, { token: `app:${password}` });
  await expect(db.get('k')).rejects.toMatchObject({ code: 'tls' });
  await expect(db.transaction((tx) => tx.get('k'))).rejects.toMatchObject({ code: 'tls' });
  await db.close();
  await expect(Client.connect({ ...parseAddress(at), user: 'app', password })).rejects.toThrow('TLS only');
  expectNoPassword();
});

it.each([
  'get k --at AT',
  'cli AT',
  'status AT',
  'cluster status --at AT',
  'user list --at AT',
  'backup save FILE --at AT',
  'export FILE --at AT',
  'bench cluster AT',
  `import redis://app:${password}@AT --dry-run`,
])('distributed %s does not log in', async (line) => {
  const args = line.replace('AT', at).replace('FILE', join(folder, 'file')).split(' ');
  const env = { DISTRIBUTED_TOKEN: `app:${password}` };
  const { code, stdout, stderr } = await runProgram(args, { env, input: 'GET k\n' });
  expectNoPassword();
  expect([code === 0, stdout + stderr]).toEqual([false, expect.stringContaining('TLS only')]);
});
