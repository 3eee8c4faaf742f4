/** A full disk that refuses notes, while the log goes on in the space that it has allocated. */
import { DiskError } from '../../../../src/shared/env/env.js';
import type { SimNode } from '../../../../src/testing/sim/cluster.js';

/** Fails each write of these notes, until the returned function is called. */
export function refuseNotes(nodes: readonly SimNode[], ...names: readonly string[]): () => void {
  let isFull = true;
  for (const { disk } of nodes) {
    const rename = disk.rename.bind(disk);
    disk.rename = (from, to) => {
      if (isFull && names.some((name) => to.endsWith(`/${name}`))) throw new DiskError('full', 'no space left');
      rename(from, to);
    };
  }
  return () => {
    isFull = false;
  };
}
