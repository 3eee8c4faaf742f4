/** The part of `import --finish --without-source` that replaces the catch-up. It never contacts Redis. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes } from '../../../shared/base/sizes.js';
import { printNotice } from '../../terminal/report.js';
import type { Copy } from './copy.js';
import { FatalError } from './errors.js';
import { showProgress } from './follow.js';
import { causeOfFailure, isCopyComplete, type Position, waysToContinue } from './position-record.js';

const pollMs = 500;
/**
 * The running importer is considered finished after `idlePolls` polls without a commit, or after `stalledPolls` if it
 * still has spooled writes.
 */
const [idlePolls, stalledPolls] = [4, 30];

const spooledBytes = ({ offset, received = offset }: Position): number => Math.max(0, received - offset);

export async function takeOverWithoutSource(copy: Copy, knownPosition: Position): Promise<void> {
  const position = await awaitImporter(copy, knownPosition);
  if (isCopyComplete(position) === false)
    throw new FatalError(
      `the first copy is incomplete, so the cluster lacks keys of Redis. ${waysToContinue(position)}`,
    );
  await copy.takeOver(position);
  for (const warning of warningsAbout(copy.position)) printNotice(warning);
  await copy.commit([], { phase: 'finishing' });
}

/**
 * Waits until a running importer stops committing, and returns its last position. Its spool may hold the only copy of
 * Redis' last writes, or of the rest of the snapshot.
 */
async function awaitImporter(copy: Copy, knownPosition: Position): Promise<Position> {
  let position = knownPosition;
  const work = async (): Promise<void> => {
    for (let [polls, arrivals] = [0, 0]; polls++ < (spooledBytes(position) > 0 ? stalledPolls : idlePolls); ) {
      await sleep(pollMs);
      const previousPosition = position;
      position = await copy.requirePosition();
      if ((position.copiedMs ?? position.offset) === (previousPosition.copiedMs ?? previousPosition.offset)) continue;
      polls = 0;
      // Tolerate two changes of `received`, which may be writes that arrived before this command began.
      if (position.received !== previousPosition.received && ++arrivals > 2)
        throw new FatalError(
          'the importer still receives writes from Redis; stop the writers, and run --finish with the URL',
        );
    }
  };
  const progress = (): string => `waiting for the importer: ${formatBytes(spooledBytes(position))} to commit`;
  // Do not wait for an import that has failed, or that follows by scan and so has no spool.
  if (!knownPosition.scanned && knownPosition.phase !== 'failed') await showProgress(progress, work());
  return position;
}

function warningsAbout(position: Position): string[] {
  const uncommittedBytes = spooledBytes(position);
  return [
    isCopyComplete(position) ? '' : 'cannot verify that the first copy is complete: an older version began the import',
    position.phase === 'failed' ? `the copy lacks the writes since the import failed: ${causeOfFailure(position)}` : '',
    uncommittedBytes > 0
      ? `the importer had received ${formatBytes(uncommittedBytes)} of further writes, and has not committed them`
      : '',
    position.scanned ? 'a copy by scan may lack changes that had no keyspace event' : '',
  ].filter((warning) => warning !== '');
}

/** Tells up to which moment the cluster has the writes of Redis. */
export function describeCopy({ copiedMs, scanned, offset }: Position): string {
  const date = copiedMs === undefined ? 'at a date that was not recorded' : `at ${new Date(copiedMs).toISOString()}`;
  const offsetText = scanned ? '' : `, and the copy ends at replication offset ${offset}`;
  return `the last write was copied ${date}${offsetText}\nthe values were not compared with Redis (--without-source)\n`;
}
