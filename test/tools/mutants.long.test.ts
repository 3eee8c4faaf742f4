import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { temporaryDirectory } from '../support/cluster.js';
import { read } from '../support/sources.js';

it('a real mutant is caught and gets its seed, but one that calls a missing method is not caught', () => {
  const real = { ...JSON.parse(read('tools/mutants.json'))[0], seed: undefined };
  const [edit] = real.edits;
  const broken = { ...real, name: 'broken', edits: [{ ...edit, replace: `this.missing(); ${edit.search}` }] };
  const file = join(temporaryDirectory(), 'mutants.json');
  writeFileSync(file, JSON.stringify([real, broken]));
  const { status, stdout } = spawnSync(process.execPath, ['tools/mutants.mjs', '--file', file], { encoding: 'utf8' });
  expect(stdout).toMatch(/^NOT CAUGHT: broken .*\n.*missing is not a function/m);
  expect(stdout).toContain('1 of 2 caught');
  expect(status).toBe(1);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual([{ ...real, seed: expect.any(Number) }, broken]);
});
