/** What each test of a real program begins with. */
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { freePort, hangMs, NodePlace, removeDirectory, temporaryDirectory, until } from '../../../support/cluster.js';
import { installProgram, pathWith, shell } from '../../../system/deploy/programs.js';
import { addressesOf, startMembers } from './members.js';
import { flagsOf, installed } from './programs.js';

/** Starts three members, and makes a directory in which scripts find etcdctl. Both last until the test ends. */
export async function workplace() {
  const members = await startMembers();
  onTestFinished(() => members.stop());
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const addresses = addressesOf(members);
  const env = { PATH: `${installed('etcd')}:/usr/bin:/bin` };
  const withEndpoints = { ...env, ETCDCTL_ENDPOINTS: addresses.join(',') };
  const run = (script: string) => shell(script, { cwd, env: withEndpoints });
  /** For a script that may run twice. During an election a request can time out, with etcd too. */
  const runUntilDone = (script: string) => until(script, hangMs, () => run(script));
  return { members, addresses, cwd, env, withEndpoints, run, runUntilDone };
}

/** One of our nodes with TLS, which serves nobody without a login. Scripts also find `distributed`. */
export async function secureWorkplace() {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  installProgram(join(cwd, 'bin'));
  const directory = join(cwd, 'node');
  const env = { PATH: pathWith(join(cwd, 'bin'), installed('etcd')), DISTRIBUTED_DATA_DIR: directory };
  const run = (script: string) => shell(script, { cwd, env });
  await run('distributed cert ca; distributed cert node 1 127.0.0.1');
  const etcdPort = await freePort();
  const files = { 'tls-ca': 'certs/ca.pem', 'tls-cert': 'certs/node-1.pem', 'tls-key': 'certs/node-1.key' };
  const args = flagsOf({ ...files, 'etcd-port': etcdPort });
  const node = new NodePlace({ id: 1, port: await freePort(), directory, cwd, args });
  onTestFinished(() => node.kill());
  await node.start();
  await run('distributed user rules default off');
  return { addresses: [1, 2, 3].map(() => `127.0.0.1:${etcdPort}`), cwd, run };
}
