/** `npm test` runs the first part of the tests, and CI the rest after it. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { relative } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

it('every test file is in exactly one part', async () => {
  const files = readdirSync('test', { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.test.ts') && !name.includes('node_modules'),
  );
  const list = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
  const { stdout } = await promisify(execFile)(process.execPath, list);
  const listed = JSON.parse(stdout) as readonly { readonly file: string; readonly projectName: string }[];
  const filesOf = (projects: RegExp): string[] =>
    listed.filter(({ projectName }) => projects.test(projectName)).map(({ file }) => relative('test', file));
  expect(filesOf(/^(?!tls)/).sort()).toEqual(files.sort());
});
