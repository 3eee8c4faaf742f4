/**
 * Finds out how much memory this process may use: the memory of the machine, or less if a control group has a limit.
 *
 * ## Concept
 *
 * If a process takes more memory than its control group allows, the system kills it, and again after each restart.
 * `/proc/self/cgroup` names the group of this process in each hierarchy. `/proc/self/mountinfo` says where the
 * hierarchy is mounted, and which group is its root: in a container, this is often the container's own group. The
 * limits of parent groups apply, too, so this file reads every directory from the group up to the mount:
 *
 *     version 2   memory.max               a number, or `max`
 *     version 1   memory.limit_in_bytes    a number; close to 2^63 if there is no limit
 *
 * ## Caveats
 *
 * `process.constrainedMemory()` of Node 20 reads only one group, and returns 2^64 - 1 or 0 if there is no limit. Its
 * result counts as well, for systems whose groups this file cannot read. The memory that other processes take is not
 * known.
 */
import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import vm from 'node:vm';

/** The system information from which the memory limit is computed. Tests supply their own. */
interface MemorySources {
  /** Returns the text of a file, or undefined if it cannot be read. */
  read(path: string): string | undefined;
  readonly total: number;
  readonly constrained: number;
}

/** The memory that this process may use, in bytes. */
export function memoryOfProcess(sources: MemorySources = systemMemorySources()): number {
  const limits = [sources.total, sources.constrained, ...groupLimits(sources)];
  return Math.min(...limits.filter((bytes) => bytes > 0));
}

/** Bun runs on JavaScriptCore, and throws when a V8 flag is set. */
const { Bun } = globalThis as { Bun?: { gc(isSynchronous: boolean): void } };

let collect: ((options?: { type: 'minor' }) => void) | undefined = Bun && ((options) => Bun.gc(!options));

function collector(): NonNullable<typeof collect> {
  if (collect) return collect;
  setFlagsFromString('--expose-gc');
  collect = vm.runInNewContext('globalThis.gc') ?? (() => {});
  return collect!;
}

/**
 * Runs a full garbage collection on this thread, which stops it for about 1 ms for each MiB of live objects. V8 then
 * discards the compiled code for all classes that have no live object, so the next requests are slow.
 */
export function collectGarbage(): void {
  collector()();
}

/** Collects only young objects and their buffers, which is cheap and keeps compiled code. */
export function collectYoungGarbage(): void {
  collector()({ type: 'minor' });
}

/**
 * Runs a full garbage collection like those that V8 starts by itself: in small steps, and keeping compiled code.
 *
 * Only `vm.measureMemory` can trigger such a collection. That API is experimental, so its warning is suppressed, and a
 * runtime without it collects at once.
 */
export async function collectGarbageInSteps(): Promise<void> {
  if (Bun) return collectGarbage();
  try {
    await withoutWarnings(() => vm.measureMemory({ execution: 'eager' }));
  } catch {
    collectGarbage();
  }
}

function withoutWarnings<T>(call: () => T): T {
  const { emitWarning } = process;
  process.emitWarning = () => {};
  try {
    return call();
  } finally {
    process.emitWarning = emitWarning;
  }
}

function systemMemorySources(): MemorySources {
  return {
    read: (path) => {
      try {
        return readFileSync(path, 'utf8');
      } catch {
        return undefined;
      }
    },
    total: totalmem(),
    constrained: process.constrainedMemory(),
  };
}

/**
 * Returns undefined if `read` throws. On Linux, `process.memoryUsage` opens a file, so it fails without /proc or when
 * no file descriptor is left.
 */
function tryMeasure(read: () => number): number | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

export const residentBytes = (): number | undefined => tryMeasure(() => process.memoryUsage.rss());
export const bufferBytes = (): number | undefined => tryMeasure(() => process.memoryUsage().arrayBuffers);

const limitFiles = { cgroup: 'memory.limit_in_bytes', cgroup2: 'memory.max' } as const;
type Hierarchy = keyof typeof limitFiles;

/** The memory limits of this process's cgroups, and of their visible ancestors. */
function groupLimits({ read }: MemorySources): number[] {
  const groups = read('/proc/self/cgroup') ?? '';
  const mounts = (read('/proc/self/mountinfo') ?? '').split('\n');
  return mounts.flatMap((line) => {
    const mount = memoryMount(line);
    const group = mount && groupOf(groups, mount.hierarchy);
    if (!mount || group === undefined) return [];
    return directoriesOf(mount, group).map((directory) =>
      Number(read(join(directory, limitFiles[mount.hierarchy])) ?? 'none'),
    );
  });
}

interface Mount {
  readonly hierarchy: Hierarchy;
  /** The group that is mounted at `path`. */
  readonly root: string;
  readonly path: string;
}

/**
 * Reads a line of mountinfo: `36 25 0:31 /root /mount/point rw,… shared:9 - type source options`. Undefined if it is
 * not a hierarchy that limits memory.
 */
function memoryMount(line: string): Mount | undefined {
  const [before = '', behind = ''] = line.split(' - ');
  const [, , , root, path] = before.split(' ');
  const [type, , options = ''] = behind.split(' ');
  if (root === undefined || path === undefined || (type !== 'cgroup' && type !== 'cgroup2')) return undefined;
  if (type === 'cgroup' && !options.split(',').includes('memory')) return undefined;
  return { hierarchy: type, root, path };
}

/** The group of this process: the line is `0::/group` for version 2, and `4:memory:/group` for version 1. */
function groupOf(groups: string, hierarchy: Hierarchy): string | undefined {
  const pattern = hierarchy === 'cgroup2' ? /^0::(.*)$/m : /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m;
  return pattern.exec(groups)?.[1];
}

/** The directories from the group up to the mount. If the group is outside the mounted part, only the mount. */
function directoriesOf({ root, path }: Mount, group: string): string[] {
  const inside = root === '/' ? group : group.startsWith(`${root}/`) ? group.slice(root.length) : '/';
  const directories = [join(path, inside)];
  while (directories.at(-1)!.length > path.length) directories.push(dirname(directories.at(-1)!));
  return directories;
}
