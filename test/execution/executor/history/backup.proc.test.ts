/** History in a backup, across a restore, and not in an export. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory } from '../../../support/cluster.js';

it('a restore keeps the history, and refuses to read the revisions that it has lost', async () => {
  const folder = temporaryDirectory();
  const file = join(folder, 'backup');
  const node = new NodePlace({ id: 1, port: await freePort(), directory: join(folder, 'node') });
  onTestFinished(() => node.kill().then(() => removeDirectory(folder)));
  const ask = (line: string) => node.connect().then((client) => client.ask(line).finally(() => client.close()));
  const write = async (value: string): Promise<number> => JSON.parse(await ask(`ATOMIC SET h/a ${value}`)).revision;
  await node.start();
  await ask('SET other 1');
  await ask(`@cluster ${JSON.stringify({ request: 'history', action: 'add', prefix: btoa('h/') })}`);
  const [first, saved] = [await write('first'), await write('saved')];
  expect(await runProgram(['backup', 'save', file, '--at', node.address])).toMatchObject({ code: 0 });
  expect(JSON.parse((await runProgram(['backup', 'verify', file, '--json'])).stdout)).toMatchObject({ keys: 2 });
  expect((await runProgram(['export', '--at', node.address])).stdout.trim().split('\n')).toHaveLength(2);
  const lost = await write('lost');
  const lostAt = Date.now();
  await node.kill();
  removeDirectory(node.directory);
  expect(await runProgram(['backup', 'restore', file, '--data-dir', node.directory])).toMatchObject({ code: 0 });
  await node.start();
  const restored = await write('restored');

  const { versions } = JSON.parse(await ask('HISTORY KEY h/a')) as { versions: { value: string }[] };
  expect(versions.map(({ value }) => value)).toEqual(['restored', 'saved', 'first']);
  expect(await ask(`HISTORY RANGE h/ h0 ${lost}`)).toMatch(/^ERR compacted this history has lost the changes after/);
  expect(await ask(`HISTORY DATE h/ ${lostAt}`)).toMatch(/^ERR compacted this history has lost/);
  const page = JSON.parse(await ask(`HISTORY CHANGES h/ h0 ${first}`));
  expect(page).toMatchObject({ key: '', changes: [{ revision: saved }] });
  const refusal = await ask(`HISTORY CHANGES h/ h0 ${page.revision} KEY ""`);
  const next = /^ERR compacted .* continues at (\d+)$/.exec(refusal)![1];
  expect(JSON.parse(await ask(`HISTORY CHANGES h/ h0 ${next}`))).toMatchObject({ changes: [{ revision: restored }] });
  expect([await ask(`REVERT h/ h0 ${first}`), await ask('GET h/a')]).toEqual(['(integer) 1', '"first"']);
  expect(await node.status()).toMatchObject({ keys: 2 });
});
