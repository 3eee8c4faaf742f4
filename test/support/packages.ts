/** The npm packages that only some tests need. `.ci/packages` installs them, because no test may download anything. */
import { join } from 'node:path';
import { isInstalled } from '../../scripts/packages.mjs';
import { root } from './sources.js';

/** `directory` has the lock file. */
export function assertPackages(directory: string): void {
  if (!isInstalled(join(root, directory)))
    throw new Error(`${directory} lacks its packages; run node scripts/packages.mjs ${directory}`);
}
