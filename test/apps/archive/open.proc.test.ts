/** `backup verify`, `backup restore` and `export --from` read a backup in each of its forms, without a cluster. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { seal } from '../../../src/apps/archive/codec.js';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory } from '../../support/cluster.js';
import { bytesOf } from './storage-contract.js';

const folder = temporaryDirectory();
const path = (name: string): string => join(folder, name);
afterAll(() => removeDirectory(folder));

beforeAll(async () => {
  const port = await freePort();
  const node = new NodePlace({ id: 1, port, directory: path('node'), args: [] });
  const at = ['--at', `127.0.0.1:${port}`];
  writeFileSync(path('keys'), `${cart}{"key":"other","value":"1"}\n`);
  try {
    await node.start();
    expect((await runProgram(['import', path('keys'), ...at])).code).toBe(0);
    expect((await runProgram(['backup', 'save', path('plain'), ...at])).code).toBe(0);
  } finally {
    await node.kill();
  }
  const [plain, identity] = [readFileSync(path('plain')), await generateIdentity()];
  writeFileSync(path('gz'), gzipSync(plain));
  writeFileSync(path('cut'), gzipSync(plain).subarray(0, -4));
  writeFileSync(path('age'), await bytesOf(seal([plain], { recipients: [await identityToRecipient(identity)] })));
  writeFileSync(path('identity'), `# a comment\n${identity}\n`);
}, 60_000);

const cart = '{"key":"cart:7","type":"hash","value":[["apples","3"]]}\n';

it('exports one prefix as JSON Lines, and all keys as RDB', async () => {
  expect(await runProgram(['export', 'cart:', '--from', path('plain')])).toMatchObject({ code: 0, stdout: cart });
  expect((await runProgram(['export', '--from', path('gz'), '--rdb'])).stdout).toMatch(/^REDIS00.*other.*apples/s);
});

it('verifies and restores an encrypted backup only when given its key', async () => {
  const key = ['--identity', path('identity')];
  expect((await runProgram(['backup', 'verify', path('age')])).stderr).toContain('is encrypted; pass --identity');
  expect((await runProgram(['backup', 'verify', path('age'), ...key])).stdout).toContain('is a complete backup');
  const { stdout } = await runProgram(['backup', 'restore', path('age'), ...key, '--data-dir', path('new')]);
  expect(stdout).toContain(': 2 keys');
});

it('restores nothing from a truncated file', async () => {
  const { stderr, code } = await runProgram(['backup', 'restore', path('cut'), '--data-dir', path('none')]);
  expect([code, existsSync(path('none'))]).toEqual([1, false]);
  expect(stderr).toMatch(/^distributed: \S+cut is truncated.*\n$/);
});

it('refuses flags that it would ignore', async () => {
  const at = ['--at', `127.0.0.1:${await freePort()}`];
  expect((await runProgram(['export', '--from', path('gz'), ...at])).code).toBe(2);
  expect((await runProgram(['export', '--identity', path('identity'), ...at])).code).toBe(2);
});
