/** A release that is installed over a running node. */
import { cpSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { attachKernel, type SharedKernel } from '../../../src/core/kernel/kernel.js';
import { RELEASE } from '../../../src/shared/protocol/release.js';
import { Cluster, hangMs, removeDirectory, temporaryDirectory, until } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

it('a node refuses long requests and asks for a restart, until its own files are back', async () => {
  const directory = temporaryDirectory();
  const [installed, saved] = [join(directory, 'installed'), join(directory, 'saved')];
  const filter = (path: string) => !/\.d\.ts$|\bcjs$/.test(path);
  for (const path of ['package.json', 'dist', 'scripts', 'build/release.wasm'])
    cpSync(join(root, path), join(installed, path), { recursive: true, filter });
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  const cluster = await Cluster.start({ size: 1, program: join(installed, 'dist/cli/main.js') });
  const db = connect(cluster.node(1).address, { timeoutMs: hangMs });
  onTestFinished(async () => {
    await db.close();
    await cluster.stop();
    removeDirectory(directory);
  });
  const script = () => db.command('EVAL', "for i = 1, 3e6 do end return redis.call('incr', 'n')", 0);
  cpSync(installed, saved, { recursive: true });
  const release = join(installed, 'dist/shared/protocol/release.js');
  writeFileSync(release, readFileSync(release, 'utf8').replace(RELEASE, '99.0.0'));
  await expect(script()).rejects.toMatchObject({
    definite: true,
    message: expect.stringContaining('restart the node'),
  });
  await until('the log event', hangMs, () => cluster.node(1).run!.stderr.includes('restart the node'));
  expect(await db.increment('n')).toBe(1);
  removeDirectory(installed);
  renameSync(saved, installed);
  expect(await script()).toBe(2);
});

it("a reader's thread refuses the kernel of another release", () => {
  expect(() => attachKernel({ release: '0.1.0' } as SharedKernel, 0)).toThrow('restart the process');
});
