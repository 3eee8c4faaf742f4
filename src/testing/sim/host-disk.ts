/**
 * A disk as one process sees it. Code of a dead process may still run in the simulation, in a promise for example, but
 * its calls no longer reach the disk.
 */
import { type Disk, DiskError } from '../../shared/env/env.js';

export function diskOfProcess(disk: Disk, alive: () => boolean): Disk {
  return new Proxy(disk, {
    get: (_, name: keyof Disk) => {
      if (!alive()) throw new DiskError('io', 'the process is gone');
      return disk[name].bind(disk);
    },
  });
}
