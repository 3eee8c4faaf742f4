/**
 * A small disk for one node: a tmpfs that is visible only in a mount namespace, so that nothing is left of it
 * afterwards. It needs no privilege if the system lets users create namespaces; otherwise it needs the right to mount.
 *
 * A sleeping process holds the disk, which lives as long as that process, whatever happens to the nodes on it.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { closeSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { until, watchOver } from './cluster.js';

const FILLER = 'filler';
const namespaces = [
  ['--user', '--map-root-user', '--mount'],
  ['--mount', '--propagation', 'private'],
] as const;

/** The flags of `unshare` with which this process may mount; undefined: it may not. */
function permitted(): readonly string[] | undefined {
  return namespaces.find((flags) => {
    const script = 'mount -t tmpfs -o size=64k small "$0" && echo ok';
    return spawnSync('unshare', [...flags, 'sh', '-c', script, '/mnt'], { encoding: 'utf8' }).stdout === 'ok\n';
  });
}

export class SmallDisk {
  readonly #holder: ChildProcess;
  /** The directory as this process sees it. */
  readonly directory: string;
  /** A prefix that runs a command with the disk. */
  readonly within: readonly string[];

  private constructor(holder: ChildProcess, directory: string, within: readonly string[]) {
    this.#holder = holder;
    this.directory = directory;
    this.within = within;
  }

  /**
   * Mounts a disk of `kib` KiB on `directory`, which must exist. `unlimited`: a disk without a size, which reports no
   * blocks. Rejects if the system allows no mount.
   */
  static async mount(directory: string, kib: number | 'unlimited'): Promise<SmallDisk> {
    const flags = permitted();
    if (!flags) throw new Error('small disks need user namespaces (unshare --user --mount) or the right to mount');
    const kind = kib === 'unlimited' ? 'ramfs' : `tmpfs -o size=${kib}k`;
    const script = `mount -t ${kind} small "$0" && echo mounted && exec sleep 1000000`;
    const holder = spawn('unshare', [...flags, 'sh', '-c', script, directory], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    watchOver(holder);
    let told = '';
    holder.stdout!.setEncoding('utf8').on('data', (text: string) => (told += text));
    await until('the small disk is mounted', 10_000, () => told === 'mounted\n');
    const enter = ['nsenter', '--target', `${holder.pid}`, '--mount'];
    if (flags.includes('--user')) enter.push('--user', '--preserve-credentials');
    return new SmallDisk(holder, `/proc/${holder.pid}/root${directory}`, enter);
  }

  /** Fills the free space. */
  fill(): void {
    const block = Buffer.alloc(65_536, 1);
    const file = openSync(join(this.directory, FILLER), 'a');
    try {
      for (;;) writeSync(file, block);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
    } finally {
      closeSync(file);
    }
  }

  /** Frees what `fill` took. */
  free(): void {
    rmSync(join(this.directory, FILLER), { force: true });
  }

  /** The disk and its content disappear with the last process that uses it. */
  async close(): Promise<void> {
    const gone = new Promise((resolve) => this.#holder.once('close', resolve));
    this.#holder.kill('SIGKILL');
    await gone;
  }
}
