/** The programs and data of releases. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brotliDecompressSync } from 'node:zlib';
import { packageFile } from '../../src/env/package-files.js';

/** Each directory in it is named after the version of a release. */
export const released = fileURLToPath(packageFile('test/released/'));

/** Unpacks the `program`, or a data directory (`folder`) or an `archive` that it wrote, to a new directory. */
export function unpack(release: string, part: 'folder' | 'program' | 'archive', directory: string): void {
  mkdirSync(directory);
  const bytes = brotliDecompressSync(readFileSync(join(released, release, `${part}.tar.br`)));
  execFileSync('tar', ['-x', '-C', directory], { input: bytes });
}
