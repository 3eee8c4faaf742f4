/** Notices that the package's files were replaced after this process had loaded them. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { packageFile } from './package-files.js';

/** Each release changes the first two files. The kernel also tells apart builds of one release. */
const identifyingFiles = ['package.json', 'dist/shared/protocol/release.js', 'build/release.wasm'];

function digest(): string {
  const hash = createHash('sha256');
  for (const path of identifyingFiles) {
    try {
      hash.update(readFileSync(packageFile(path)));
    } catch (error) {
      // A missing file is a difference, but a lack of file descriptors is not.
      if (/^E[MN]FILE$/.test((error as NodeJS.ErrnoException).code ?? '')) throw error;
    }
  }
  return hash.digest('hex');
}

let firstDigest: string | undefined;

/** Returns a function that tells whether the files differ from those at the first call in this thread. */
export function watchInstallation(): () => boolean {
  firstDigest ??= digest();
  return () => digest() !== firstDigest;
}
