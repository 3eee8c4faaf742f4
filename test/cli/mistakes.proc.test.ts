/** Operators' mistakes get their real cause. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, renameSync } from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { runStatus } from '../../src/cli/admin/status.js';
import { parseAddress } from '../../src/client/address.js';
import { Cluster, freePort, NodePlace, runProgram } from '../support/cluster.js';

async function oneNode(): Promise<NodePlace> {
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  return cluster.node(1);
}

// Without these capabilities, root is denied another user's files, but can still load the program.
const within = ['setpriv', '--bounding-set=-dac_override,-dac_read_search', '--inh-caps=-all'];

it.runIf(process.getuid?.() === 0).each([
  ['its socket lock, after a stop', 'terminate', 'lock-*'],
  ['its socket lock, after a kill', 'kill', 'lock-*'],
  ['all files', 'terminate', '*'],
  ['the directory', 'terminate', '.'],
  ['the directory of all nodes', 'terminate', '..'],
] as const)('a node names the other user who owns %s, and the remedy works', async (_, end, files) => {
  const first = await oneNode();
  const { port, directory } = first;
  await first[end]();
  chmodSync(directory, 0o700);
  execFileSync('sh', ['-c', `chown -R 4321:4321 ${files}`], { cwd: directory });
  const { code, stderr } = await runProgram(['--port', `${port}`, '--data-dir', directory], { within });
  expect([code, stderr]).toEqual([1, expect.stringContaining('belongs to user 4321, but this process runs as user 0')]);
  execFileSync('sh', ['-c', /sudo (chown .*')/.exec(stderr)![1]!]);
  const node = new NodePlace({ id: 1, port, directory, within });
  onTestFinished(() => node.kill());
  await node.start();
});

it.each([
  'data/node-1/copy',
  'data/data/node-1',
])('a node refuses data/node-1 while its data is in %s', async (path) => {
  const first = await oneNode();
  await first.terminate();
  const [copy, directory] = [path, 'data/node-1'].map((one) => join(first.directory, '..', one)) as [string, string];
  mkdirSync(dirname(copy), { recursive: true });
  renameSync(first.directory, copy);
  const { code, stderr } = await runProgram(['--port', `${first.port}`, '--data-dir', directory]);
  expect([code, stderr]).toEqual([2, expect.stringContaining(`but ${copy} has that of node 1`)]);
  renameSync(copy, first.directory);
  renameSync(first.directory, directory);
  const node = new NodePlace({ id: 1, port: first.port, directory });
  onTestFinished(() => node.kill());
  await node.start();
});

it('status warns if its addresses belong to different clusters, but not of two names for one node', async () => {
  const [a, b] = await Promise.all([oneNode(), oneNode()]);
  expect(await runProgram(['status', '--at', `${a.address},${b.address}`])).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(`${b.address} and ${a.address} belong to different clusters.* --at ${b.address}\n$`),
  });
  expect(await runProgram(['status', '--at', `${a.address},localhost:${a.port}`])).toMatchObject({ stderr: '' });
});

it('status does not wait for the timeout of a silent address that is no member', async () => {
  const node = await oneNode();
  const isClosed: boolean[] = [];
  const silent = createServer((socket) => {
    const at = isClosed.push(false) - 1;
    onTestFinished(() => void socket.destroy());
    socket.resume().on('error', () => {});
    socket.on('close', () => isClosed.splice(at, 1, true));
  });
  const port = await freePort();
  await once(silent.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void silent.close());
  const addresses = [node.address, `127.0.0.1:${port}`].map((address) => parseAddress(address));
  const ignore = () => {};
  expect([await runStatus(addresses, false, ignore, ignore), isClosed]).toEqual([0, [false]]);
});

it.each([
  'stauts --at 127.0.0.1:1',
  'stauts --json',
  'stauts -p 1',
  'cluster stauts --at 127.0.0.1:1',
])('%s blames the command', async (line) => {
  const stderr = expect.stringMatching(/unknown command 'stauts'.*did you mean status/i);
  expect(await runProgram(line.split(' '))).toMatchObject({ code: 2, stderr });
});
