/**
 * Pins for readers on other threads that read one state for a long time, as a script does.
 *
 * Supporting reader threads forces the writer to use atomic stores and to free memory late. So unless `allowReaders`
 * was called, that support is on only while such a pin exists.
 */
import { READERS_STATE } from '../layout';
import { anyReaders, Readers, readers, returnReaders } from '../table/readers';
import { nextEpoch, pin, unpin } from '../table/version';
import { wipes } from '../table/wipe';
import { ReaderSlot } from './slot';

/** Pins the published revision, and returns it. No snapshot may be loading. */
export function pinForReader(): f64 {
  if (!anyReaders()) {
    readers.epoch = 1;
    readers.isTemporary = 1;
    returnReaders();
  }
  // Suspended reads resume with the next publication, but after a snapshot load an idle cluster has none.
  if ((readers.epoch & 1) != 0) nextEpoch();
  readers.pins++;
  return <f64>pin();
}

/** The revision of the last published wipe. */
export function publishedMark(): f64 {
  return <f64>wipes.published;
}

/** Releases a reader's pin. Reads at this revision are invalid from now on. */
export function unpinForReader(revision: f64): void {
  unpin(<u64>revision);
  if (--readers.pins != 0 || readers.isTemporary == 0) return;
  nextEpoch();
  readers.isTemporary = 0;
  atomic.store<u32>(READERS_STATE, 0, offsetof<Readers>('epoch'));
}

/** Called on the reader's thread. Makes all its further reads use the pinned `revision` and log time `time`. */
export function readAtPin(reader: ReaderSlot, revision: f64, time: f64, mark: f64): void {
  reader.isPinned = 1;
  reader.revision = <u64>revision;
  reader.time = <u64>time;
  reader.mark = <u64>mark;
}
