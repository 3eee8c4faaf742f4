/** Keeps a node from starting without its data because the path of its data directory is slightly wrong. */
import { shellSyntaxIn, shellSyntaxInPath } from '../../shared/base/shell-syntax.js';
import type { Disk } from '../../shared/env/env.js';
import type { NodeOptions } from '../config/options.js';
import { join } from '../log/files.js';
import { META_FILE, readMeta } from '../log/meta.js';
import { ABANDONED_FILE } from '../log/recovery/abandon.js';
import { QUARANTINE_NAME_PATTERN } from '../log/recovery/quarantine.js';
import { stagingOf } from '../log/recovery/replacement.js';
import { crc32c } from '../store/crc32c.js';

/** Why the node must not make a new data directory, if it must not. `dataDir` is `givenPath` as an absolute path. */
export function firstStartObstacle(
  disk: Disk,
  givenPath: string,
  { id, dataDir, caches = [] }: Pick<NodeOptions, 'id' | 'dataDir' | 'caches'>,
): string | undefined {
  const ownFiles = [join(dataDir, META_FILE), join(dataDir, ABANDONED_FILE), stagingOf(dataDir)];
  // The node explains a directory that it cannot read when it opens it.
  if (unlessUnreadable(() => ownFiles.some((path) => disk.exists(path))) !== false) return undefined;
  const pathMistake = shellSyntaxInPath(givenPath, (path) => unlessUnreadable(() => disk.exists(path)) === true);
  if (pathMistake) return `the data directory ${pathMistake}`;
  const prefixMistake = caches.map((prefix) => shellSyntaxIn(prefix)).find(Boolean);
  if (prefixMistake) return `the cache prefix ${prefixMistake}, or declare it later with distributed cache add`;
  const found = neighbours(disk, dataDir).find(
    (one) => unlessUnreadable(() => readMeta(disk, one, crc32c))?.nodeId === id,
  );
  const remedy = 'to use it, make that the data directory; for a new node, choose another one';
  return found && `${dataDir} has no data, but ${found} has that of node ${id}; ${remedy}`;
}

/** Where the data is if the path is off by one level, or if `cp -r` has copied into a directory that existed. */
function neighbours(disk: Disk, dataDir: string): string[] {
  const names = unlessUnreadable(() => disk.list(dataDir)) ?? [];
  const inside = names.filter((name) => !QUARANTINE_NAME_PATTERN.test(name)).map((name) => join(dataDir, name));
  return [...inside, dataDir.replace(/([/\\][^/\\]+)([/\\][^/\\]+)$/, '$1$1$2'), dataDir.replace(/[/\\][^/\\]+$/, '')];
}

/** Other programs also have files with the name `META_FILE`, and directories that this user may not read. */
function unlessUnreadable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
