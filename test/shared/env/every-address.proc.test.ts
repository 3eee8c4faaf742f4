/** The host on which image and chart listen, in networks of their own: with IPv6, and on a kernel without it. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { ownNetwork } from '../../support/containers.js';
import { read, root } from '../../support/sources.js';

const host = /^ENV DISTRIBUTED_HOST=(.*)$/m.exec(read('deploy/Dockerfile'))![1];

/** What a kernel without IPv6 answers. NODE_OPTIONS carries it to the node's threads. */
const withoutIPv6 = `process.binding('tcp_wrap').TCP.prototype.bind6 = () => -require('node:os').constants.errno.EAFNOSUPPORT;`;

it.each([
  ['IPv4 and IPv6', '', ['127.0.0.1', '[::1]']],
  ['IPv4 if the kernel has no IPv6', withoutIPv6, ['127.0.0.1']],
])('a node serves clients and probes over %s', async (_, preload, hosts) => {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  writeFileSync(join(cwd, 'preload.cjs'), preload);
  const program = `import { Client, startNode } from '${root}/dist/node/embed/embed.js';
    const node = await startNode({ dataDir: 'data', host: '${host}', port: 8080, httpPort: 9091, insecure: true, log() {} });
    for (const host of ${JSON.stringify(hosts)}) {
      const client = await Client.connect(host + ':8080', 60_000);
      console.log(String(await client.line('PING')), (await fetch('http://' + host + ':9091/livez')).status);
      client.close();
    }
    await node.stop();`;
  const [command, ...args] = [...ownNetwork(), process.execPath, '--input-type=module', '-e', program];
  const env = { ...process.env, NODE_OPTIONS: '--require ./preload.cjs' };
  expect((await promisify(execFile)(command!, args, { cwd, env })).stdout).toBe('PONG 200\n'.repeat(hosts.length));
});

it('the Helm chart has the same default listen host as the container image', () => {
  expect(read('deploy/helm/templates/_node.tpl')).toContain(`.Values.host | default "${host}"`);
});
