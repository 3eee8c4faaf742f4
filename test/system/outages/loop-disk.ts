/** An ext4 image on a loop device, which can lose power. The write cache of a physical drive is not modelled. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, fstatSync, openSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { temporaryDirectory } from '../../support/cluster.js';
import { type Namespace, run } from './namespace.js';

/** EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. Node.js has no ioctl. */
const shutDownStdin = 'ioctl(STDIN, 0x8004587D, my $flags = pack("L", 2)) or die "shutdown failed: $!"';

export class LoopDisk {
  readonly #image = join(temporaryDirectory(), 'ext4.img');
  readonly #namespace: Namespace;
  readonly #mountPoint: string;
  /** The mount point as seen from outside the namespace. */
  readonly #path: string;

  constructor(namespace: Namespace, mountPoint: string) {
    this.#namespace = namespace;
    this.#mountPoint = mountPoint;
    this.#path = `/proc/${namespace.pid}/root${mountPoint}`;
    run('mkfs.ext4', '-q', this.#image, '4G');
    namespace.run('mount', '-o', 'loop', this.#image, mountPoint);
  }

  /** Discards everything that was not synced, calls `killUsers`, and mounts the disk again. */
  async cutPower(killUsers: () => Promise<unknown>): Promise<void> {
    const canary = join(this.#path, `unsynced-${performance.now()}`);
    const directory = openSync(this.#path, 'r');
    try {
      this.#assertOwnMount(directory);
      writeFileSync(canary, 'not synced');
      // The call is asynchronous, so that the test's clients write until the moment of the cut.
      const perl = spawn('perl', ['-e', shutDownStdin], { stdio: [directory, 'inherit', 'inherit'] });
      expect(await once(perl, 'exit')).toEqual([0, null]);
    } finally {
      closeSync(directory);
    }
    await killUsers();
    this.#namespace.run('umount', this.#mountPoint);
    this.#namespace.run('mount', '-o', 'loop', this.#image, this.#mountPoint);
    expect(existsSync(canary) ? readFileSync(canary, 'utf8') : '', 'the cut must lose unsynced data').toBe('');
  }

  /** On any other path the ioctl would stop the machine's file system. It gets the descriptor that is checked here. */
  #assertOwnMount(directory: number): void {
    const device = this.#namespace.run('findmnt', '-no', 'SOURCE', '--mountpoint', this.#mountPoint).trim();
    expect(device).toMatch(/^\/dev\/loop\d+$/);
    expect(run('losetup', '-nO', 'NAME', '--associated', this.#image).split('\n')).toContain(device);
    expect(fstatSync(directory).dev).toBe(statSync(device).rdev);
  }
}
