/** A command that has logged in through a data directory does not become another user in silence. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { ADMIN_FILE } from '../../src/shared/protocol/local-admin.js';
import { Cluster, hangMs, Program, until } from '../support/cluster.js';

async function scene(size: number, ...args: string[]) {
  const cluster = await Cluster.start({ size });
  onTestFinished(() => cluster.stop());
  const node = cluster.node(1);
  const command = new Program([...args, '--data-dir', node.directory], { keepsInputOpen: true });
  onTestFinished(() => command.signal('SIGKILL'));
  command.child.stdin!.write('PING\n');
  const client = await node.connect();
  const isAtWork = async () => command.stdout !== '' || (await client.ask('CLIENT LIST')).includes('cmd=changes');
  await until('the command is at work', hangMs, isAtWork);
  client.close();
  return { node, command };
}

// A node that starts accepts connections before it has written its file. The test prolongs that moment.
it.each([
  ['cli', 'is that of the last start'],
  ['cli', 'is missing'],
  ['watch a', 'is missing'],
  ['ui', 'is that of the last start'],
])('%s stays the administrator if the file of a restarted node %s at first', async (line, state) => {
  const { node, command } = await scene(1, ...line.split(' '));
  const path = join(node.directory, ADMIN_FILE);
  const old = readFileSync(path);
  command.signal('SIGSTOP');
  await node.kill();
  await node.start();
  const current = readFileSync(path);
  if (state === 'is missing') rmSync(path);
  else writeFileSync(path, old);
  const client = await node.connect();
  onTestFinished(() => client.close());
  /** The users of the connections that have been greeted, other than the one that asks. */
  const users = async (): Promise<string[]> => {
    const found = (await client.ask('CLIENT LIST')).matchAll(/cmd=(?:status|metrics|changes) user=(\S+)/g);
    return [...new Set(Array.from(found, ([, user]) => user!))];
  };
  command.signal('SIGCONT');
  const isRefused = async () => (await client.ask('ACL LOG')).includes('@local');
  await until('it has tried to log in', hangMs, async () => (await isRefused()) || (await users()).length > 0);
  writeFileSync(path, current);
  await until('it has logged in, or works as another user', hangMs, async () => (await users()).length > 0);
  await expect.poll(users, { timeout: 20_000 }).toEqual(['@local']);
});

it('the prompt says so if a failover makes it another user', async () => {
  const { node, command } = await scene(3, 'cli');
  await node.kill();
  await until('it has connected again', hangMs, () => /; (connected to|trying) /.test(command.stderr));
  command.child.stdin!.end('ACL WHOAMI\n');
  await command.finish();
  expect(command.stdout).toMatch(/\n"default"\n$/);
  expect(command.stderr).toMatch(/commands run as a user without a login, because @local needs its data directory/);
});
