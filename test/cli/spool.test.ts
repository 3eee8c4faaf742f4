import { readdirSync } from 'node:fs';
import { afterEach, expect, it, vi } from 'vitest';
import { Spool } from '../../src/apps/transfer/spool.js';
import { temporaryDirectory } from '../support/cluster.js';

afterEach(() => void vi.unstubAllEnvs());

const values = Array.from({ length: 300 }, (_, i) => String.fromCharCode(i % 256).repeat(i % 61));
const fill = (spool: Spool): number[] => values.map((value) => spool.add(Buffer.from(value, 'latin1'), 1));

it('the spool returns more values than fit in its memory buffer, and leaves no temporary file', () => {
  const folder = temporaryDirectory();
  vi.stubEnv('TMPDIR', folder);
  const spool = new Spool(64);
  expect(fill(spool).map((position) => spool.read(position))).toEqual(values);
  expect(readdirSync(folder)).toEqual([]);
});

it('needs a temporary directory only for large data, and explains when it is missing or too small', () => {
  vi.stubEnv('TMPDIR', `${temporaryDirectory()}/missing`);
  fill(new Spool());
  expect(() => fill(new Spool(64))).toThrow(/set TMPDIR/);
  expect(() => new Spool().add(Buffer.of(), 2 ** 40)).toThrow(/too many collections/);
});
