import { expect, it, onTestFinished } from 'vitest';
import { type EmbeddedOptions, startNode } from '../../../dist/node/embed/embed.js';
import {
  freePort,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';

function folder(): string {
  const made = temporaryDirectory();
  onTestFinished(() => removeDirectory(made));
  return made;
}

const objectsIn = (text: string): Record<string, unknown>[] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));

it('control characters in a message do not reach the terminal', async () => {
  const { stderr } = await runProgram(['backup', 'verify', `${folder()}/\x1b[2J\r\x9b`]);
  expect(stderr).toContain('/\\u001b[2J\\u000d\\u009b');
});

it('with --log-format json, every output line is a JSON object, including the first and the last', async () => {
  const port = await freePort();
  const flags = ['--port', `${port}`, '--log-format', 'json'];
  const node = new Program([...flags, '--data-dir', folder()]);
  onTestFinished(() => node.signal('SIGKILL'));
  await until('it leads', hangMs, () => node.stdout !== '' && node.stderr.includes('leader of term'));
  const second = await runProgram([...flags, '--data-dir', folder(), '--id', '7']);
  node.signal('SIGTERM');
  await node.finish();

  const common = { time: expect.stringMatching(/^\d{4}-.*Z$/), level: 'info', node: 1 };
  const address = `127.0.0.1:${port}`;
  expect(objectsIn(node.stdout)).toEqual([
    { ...common, event: 'node.ready', message: `node 1 ready on ${address}`, address },
  ]);
  const lines = objectsIn(node.stderr);
  expect(lines).toContainEqual({ ...common, event: 'leader.elected', message: 'leader of term 1', term: 1 });
  expect(lines).toContainEqual(expect.objectContaining({ event: 'node.stopping' }));
  expect(objectsIn(second.stderr)).toEqual([
    { ...common, level: 'error', node: 7, event: 'node.ended', message: expect.stringContaining('is in use') },
  ]);
});

it('the log function of an embedded node gets the event only if it declares a parameter for it', async () => {
  const calls: unknown[][] = [];
  const logs: EmbeddedOptions['log'][] = [(...all) => calls.push(all), (level, _, event) => calls.push([level, event])];
  for (const log of logs) {
    const node = await startNode({ dataDir: folder(), port: 0, log: log! });
    await node.ready();
    await node.stop();
  }
  expect(calls).toContainEqual(['info', 'leader of term 1']);
  expect(calls).toContainEqual(['info', { event: 'leader.elected', term: 1 }]);
});
