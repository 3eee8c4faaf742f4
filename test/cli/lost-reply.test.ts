import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { sendAcl } from '../../src/cli/admin/user.js';
import type { Address } from '../../src/client/address.js';
import { askCluster } from '../../src/client/cluster.js';
import { fakeNode, ScriptRun } from './script-run.js';

/** A server that takes a request, sends this text, and closes the connection. */
async function replying(text: string): Promise<Address> {
  const server = createServer((socket) => socket.on('error', () => {}).once('data', () => socket.end(text)));
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { host: '127.0.0.1', port: (server.address() as AddressInfo).port };
}

const unknown = /^the outcome is unknown: /;

describe('a change whose reply is lost', () => {
  it.each([
    ['no other node answers', 'DELUSER', []],
    ['the next node does not have the user', 'DELUSER', [':0\r\n']],
    ['the next node refuses', 'SETUSER', ['-CLUSTERDOWN no leader; nothing was done\r\n']],
  ])('has an unknown outcome if %s', async (_, command, others) => {
    const addresses = await Promise.all(['', ...others].map(replying));
    await expect(sendAcl(addresses, command, 'bob')).rejects.toThrow(unknown);
  });

  it('succeeds if the retry on the next node succeeds', async () => {
    expect(await sendAcl([await replying(''), await replying(':1\r\n')], 'DELUSER', 'bob')).toBe(1);
  });

  it('a failed read or a refused change is not reported as an unknown outcome', async () => {
    await expect(sendAcl([await replying('')], 'LIST')).rejects.toThrow(/^no node answers: /);
    expect(await sendAcl([await replying('ERR busy no slot\n'), await replying(':0\r\n')], 'DELUSER', 'bob')).toBe(0);
  });

  it('has an unknown outcome if it is a membership change', async () => {
    const addresses = [await replying('')];
    await expect(askCluster(addresses, { request: 'remove', id: 3 }, 0)).rejects.toThrow(unknown);
    await expect(askCluster(addresses, { request: 'status' }, 0)).rejects.toThrow(/^no node answers: /);
  });
});

it.each([
  "UNKNOWN failed the script's earlier writes and messages stay: no",
  'UNKNOWN lost the command was carried out before; its reply was too long for the session to keep',
])('the CLI does not resend a script after an error that every node would return: %s', async (reply) => {
  const { node } = await fakeNode();
  const sendings = () => node.received.filter((line) => /^SEQ .* EVAL /.test(line)).length;
  node.script = (line) => (line.includes('EVAL') && sendings() < 3 ? reply : undefined);
  const run = new ScriptRun(node);
  await run.end('EVAL "return 1" 0\n');
  expect(sendings()).toBe(1);
  expect(run.replies).toEqual([expect.stringContaining(reply.split(' ', 2).join(' '))]);
});
