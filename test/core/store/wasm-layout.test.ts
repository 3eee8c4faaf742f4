/** The classes of a front against the places that the address map (assembly/layout.ts) and the host give them. */
import { readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { loadKernel } from '../../../src/core/kernel/kernel.js';

const kernel = loadKernel({ seed: new Uint8Array(16), build: 'test-release' });

test('a connection record exactly fills its slot, and begins with the flags that the host reads', () => {
  expect(kernel.constant('CONNECTION_BYTES')).toBe(1 << kernel.constant('CONN_SHIFT'));
  expect(kernel.constant('CONNECTION_FLAGS')).toBe(0);
  expect(kernel.constant('RQ_BYTES')).toBe(16);
});

test('a class that is placed with @at begins at that offset', () => {
  expect(kernel.constant('F_STATE_START')).toBe(kernel.constant('F_STATE'));
});

test.each([
  ['F_STATE', 'F_OUTPUT_CHAIN'],
  ['F_OUTPUT', 'F_ARG_LIST'],
  ['F_ARG_LIST', 'F_LOCAL_REPLY'],
  ['F_STEP', 'F_TRANSFORM'],
  ['F_TRANSFORM', 'F_GATES'],
])('the class at %s ends before %s', (part, next) => {
  const end = kernel.constant(`${part}_END`);
  expect(end).toBeGreaterThan(kernel.constant(part));
  expect(end).toBeLessThanOrEqual(kernel.constant(next));
});

/** Offsets in a front's region, by the prefix of their names in assembly/layout.ts. */
const offset = /(?<!OWN \+ |@at\(|\(\) - )\bF_[A-Z_]+(?<!_SIZE)\b/;

test('a front addresses its state relative to its region, never at a fixed address', () => {
  const folder = new URL('../../../assembly/front/', import.meta.url);
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
  expect(files.length).toBeGreaterThan(20);
  for (const file of files) {
    const others = readFileSync(new URL(file, folder), 'utf8')
      .replace(/\/\*.*?\*\/|\/\/[^\n]*|^(?:import|export) \{.*?\} from .*?;$|^(?:export )?const [^\n]*/gms, '')
      .replace(/load<\w+>\(OWN, \w+(?: \+ \w+)?\)/g, 'loaded')
      .replace(/store<\w+>\(\s*OWN,[^;]*, \w+(?: \+ \w+)?,?\s*\)/g, 'stored');
    const wrong = others.split('\n').filter((line) => offset.test(line));
    expect(wrong, file).toEqual([]);
  }
});
