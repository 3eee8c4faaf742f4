/** What `distributed backup restore` says of its file. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { decodeBackup } from '../../src/core/replica/backup/transfer.js';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory } from '../support/cluster.js';

it('restore names the date at which the backup was saved', async () => {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const port = await freePort();
  const node = new NodePlace({ id: 1, port, directory: join(folder, 'node'), args: [] });
  onTestFinished(() => node.kill());
  await node.start();
  const path = join(folder, 'backup');
  // The first run waits for the leader and its first entries.
  for (let i = 0; i < 2; i++) await runProgram(['backup', 'save', path, '--at', `127.0.0.1:${port}`]);
  const { header } = await decodeBackup([readFileSync(path)], path);
  const { stdout } = await runProgram(['backup', 'restore', path, '--data-dir', join(folder, 'new')]);
  expect(stdout).toContain(`restored the backup of ${new Date(header.savedMs!).toISOString()};`);
});

it('restore says in plain words why it cannot read its file', async () => {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const path = join(folder, 'none');
  const { stderr, code } = await runProgram(['backup', 'restore', path, '--data-dir', join(folder, 'new')]);
  expect(stderr).toBe(`distributed: cannot read ${path}: there is no such file or directory\n`);
  expect(code).toBe(1);
});
