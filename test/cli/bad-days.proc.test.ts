/** Machines that lack something: file descriptors, an address, or the nohup of Linux. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import {
  freePort,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import { networkOf, ownNetwork } from '../support/containers.js';
import { LineClient } from '../support/line-client.js';
import { root } from '../support/sources.js';
import { childrenOf } from './pseudo-terminal.js';

function folder(): string {
  const made = temporaryDirectory();
  onTestFinished(() => removeDirectory(made));
  return made;
}

async function startNode(args: readonly string[], within: readonly string[]): Promise<Program> {
  const node = new Program(args, { within });
  onTestFinished(async () => void (await node.finish(0)));
  await until('it is ready', hangMs, () => node.exit !== undefined || / ready on /.test(node.stdout + node.stderr));
  return node;
}

it('a node with too many connections on all its ports still has descriptors for its files and threads', async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const flags = ['--port', '--rest-port', '--http-port'].flatMap((flag, at) => [flag, `${ports[at]}`]);
  const node = await startNode([...flags, '--data-dir', folder()], ['sh', '-c', 'ulimit -n 256 && exec "$0" "$@"']);
  const clients = await Promise.all([1, 2, 3, 4].map(() => LineClient.connect(ports[0]!, hangMs)));
  const sockets: Socket[] = [];
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    for (const client of clients) client.close();
  });
  const crowd = async (port: number, count: number): Promise<void> => {
    for (let n = 0; n < count; n++) {
      sockets.push(connect(port, '127.0.0.1').on('error', () => {}));
      await once(sockets.at(-1)!, 'connect');
    }
  };
  await crowd(ports[0]!, 256);
  for (let round = 0; round < 3; round++) {
    for (const port of ports) await crowd(port, 20);
    const scripts = clients.map((client) => client.ask('EVAL "for i=1,3e6 do end return 1" 0'));
    expect(await Promise.all(scripts)).toEqual(Array(4).fill('(integer) 1'));
    for (let n = 0; n < 30; n++) expect(await clients[0]!.ask(`SET k ${'v'.repeat(1_000_000)}`)).toBe('OK');
  }
  expect(node.stderr).not.toContain('EMFILE');
});

const onlyIPv6 = [...ownNetwork(), 'sh', '-c', 'ip addr del 127.0.0.1/8 dev lo && exec "$0" "$@"'];

it('--data-dir finds a node on :: if only ::1 exists', async () => {
  const dataDir = folder();
  const node = await startNode(
    ['--host', '::', '--advertise', '[::1]:8080', '--insecure', '--data-dir', dataDir],
    onlyIPv6,
  );
  const within = networkOf(node.pid);
  expect(await runProgram(['set', 'k', 'v', '--data-dir', dataDir], { within })).toMatchObject({ code: 0 });
});

it('up names the reason why it cannot open a port', async () => {
  const { code, stderr } = await runProgram(['up', '--data-dir', folder()], { within: onlyIPv6 });
  expect([code, stderr]).toEqual([1, expect.stringMatching(/cannot open port 808\d .*EADDRNOTAVAIL.*loopback/)]);
});

it('bench store names the signal that has ended a child', async () => {
  const bench = new Program(['bench', 'store', '--keys', '1000', '--seconds', '30']);
  onTestFinished(async () => void (await bench.finish(0)));
  await until('it fails', hangMs, () => {
    for (const child of childrenOf(bench.pid)) process.kill(child, 'SIGKILL');
    return bench.exit !== undefined;
  });
  expect(bench.stderr).toContain('process ended (SIGKILL)');
});

it.each([
  ['darwin', true],
  ['linux', false],
])('on %s, a program with only its input on the terminal ignores SIGHUP: %s', async (platform, ignores) => {
  const cwd = folder();
  const program = `Object.defineProperty(process, 'platform', { value: '${platform}' });
    (await import('${root}/dist/apps/terminal/signals.js')).ignoreHangup();
    process.kill(process.pid, 'SIGHUP');
    (await import('node:fs')).writeFileSync('survived', '');`;
  writeFileSync(join(cwd, 'main.mjs'), program);
  await promisify(execFile)('script', ['-qc', `'${process.execPath}' main.mjs > log 2>&1; true`, '/dev/null'], { cwd });
  expect(existsSync(join(cwd, 'survived'))).toBe(ignores);
});
