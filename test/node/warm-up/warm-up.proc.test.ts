/** The warm-up of a real node: it runs to its end, leaves no trace, and yields to clients. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import {
  freePort,
  hangMs,
  type NodeOptions,
  NodePlace,
  removeDirectory,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';

async function started({ args = [], ...options }: Partial<NodeOptions> = {}): Promise<NodePlace> {
  const folder = temporaryDirectory();
  const node = new NodePlace({
    id: 1,
    port: await freePort(),
    directory: join(folder, 'node'),
    env: { DISTRIBUTED_NO_WARM_UP: '' },
    args: ['--log-level', 'debug', ...args],
    ...options,
  });
  onTestFinished(() => node.kill().then(() => removeDirectory(folder)));
  await node.start();
  return node;
}

/** The ports on which the node's process listens, beside its own. */
const scratchPorts = ({ pid, port }: NodePlace): number[] =>
  execFileSync('ss', ['-Hltnp'], { encoding: 'utf8' })
    .split('\n')
    .filter((line) => line.includes(`pid=${pid},`))
    .map((line) => Number(/:(\d+) /.exec(line)![1]))
    .filter((one) => one !== port);

const firstScratchPort = (node: NodePlace) => until('the warm-up has begun', hangMs, () => scratchPorts(node)[0]);
const descriptorsOf = ({ pid }: NodePlace): number => readdirSync(`/proc/${pid}/fd`).length;

it('runs to its end, serves no foreign connection, and leaves data, files, counters and descriptors as they were', async () => {
  const node = await started();
  const traces = async () => {
    const { applied, keys, stateHash, counters } = await node.status();
    // The spare segment may still be in preparation.
    const files = readdirSync(node.directory).map((name) => name.replace(/\.tmp$/, ''));
    return { applied, keys, stateHash, counters: { ...counters, parsed: 0 }, files };
  };
  const client = await node.connect(hangMs);
  expect(await client.ask('SET a 1')).toBe('OK');
  const before = await traces();

  const foreign = connect(await firstScratchPort(node), '127.0.0.1');
  const received: Buffer[] = [];
  foreign.on('data', (bytes) => received.push(bytes)).on('error', () => {});
  foreign.write('PING\n');
  await new Promise((resolve) => foreign.once('close', resolve));
  expect(received).toEqual([]);

  await until('it has ended', 70_000, () => /warmed up|warm-up/.test(node.run!.stderr));
  expect(node.run!.stderr.trimEnd()).toMatch(/ leader of term 1\n.* warmed up$/);
  expect(await traces()).toEqual(before);
  expect(scratchPorts(node)).toEqual([]);
  const cold = await started({ args: ['--no-warm-up'] });
  await until('its descriptors are closed', hangMs, () => descriptorsOf(node) <= descriptorsOf(cold) + 3);
  expect(await client.ask('GET a')).toBe('"1"');
  expect(scratchPorts(cold)).toEqual([]);
});

it('stops cleanly during the warm-up', async () => {
  const node = await started();
  await firstScratchPort(node);
  node.run!.signal('SIGTERM');
  expect(await once(node.run!.child, 'close')).toEqual([0, null]);
  expect(node.run!.stderr).not.toMatch(/ (warn|error) /);
});

it.each([
  ['--no-warm-up', { args: ['--no-warm-up'] }],
  ['its variable', { env: { DISTRIBUTED_NO_WARM_UP: '1' } }],
  ['little memory', { nodeArgs: ['--import', 'data:text/javascript,process.constrainedMemory=()=>2**29'] }],
  ['few descriptors', { within: ['prlimit', '--nofile=1024'] }],
])('does without it for %s', async (_, options) => {
  const node = await started(options);
  // This node starts later, so the other one would have begun by the time that it has.
  const control = await started();
  await firstScratchPort(control);
  expect(scratchPorts(node)).toEqual([]);
  expect(node.run!.stderr).not.toMatch(/warmed up|warm-up/);
});
