import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { root } from '../support/sources.js';

it('the change-feed benchmark receives one event per write on three real nodes', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [
    join(root, 'build/tools/compare/changes.js'),
    '1',
    '200',
  ]);
  const [sets, events] = ['SET', 'event'].map((name) => Number(new RegExp(`^${name} +(\\d+) `, 'm').exec(stdout)?.[1]));
  expect(sets).toBeGreaterThan(190);
  expect(events).toBe(sets);
  expect(stdout).toMatch(/^p99 of event \/ SET: \d+\.\d\d$/m);
});
