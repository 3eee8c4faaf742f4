/** Following by PSYNC: the snapshot, and then the stream of commands. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../client/address.js';
import { keyDeletions, keylessCommands } from '../../../shared/protocol/command-sets/import.js';
import { CliError, printNotice } from '../../terminal/report.js';
import { rdbKeys } from '../rdb.js';
import { Unreachable } from '../redis.js';
import { type Batch, batchBytes, batchesIn } from './batches.js';
import type { Copy } from './copy.js';
import { whyNoResume } from './identity.js';
import type { Position } from './position-record.js';
import { backlogAfter, LostStream, type Replication } from './replication.js';
import { canResume, type Info, infoOf, librariesOf, writesBetween } from './source-info.js';
import type { Spool } from './spool.js';

export async function copySnapshot(copy: Copy, snapshot: Spool, onKey: () => void): Promise<void> {
  // The database selected when the command stream starts. If the source is a replica, `repl-stream-db` gives it.
  let database = 0;
  const onAuxiliary = (name: string, value: string): void => {
    if (name === 'repl-stream-db') database = Math.max(0, Number(value));
  };
  async function* commands() {
    for await (const piece of rdbKeys("Redis' snapshot", snapshot.pieces(), { keepsExpired: true, onAuxiliary }))
      for (const item of piece) {
        // Omit the DELs: the cluster is empty, and a snapshot contains each key only once.
        yield [item.database ?? 0, copy.rewriter.item(item).filter(([name]) => name !== 'DEL')] as const;
        if (!('rows' in item) || item.isLast) onKey();
      }
  }
  await copy.write(commands());
  await copy.commit([], { phase: 'following', database, isComplete: true });
}

/** Applies the replication stream to the copy, up to the offset `untilOffset`. */
export async function applyStream(
  url: Address,
  copy: Copy,
  replication: Replication,
  untilOffset?: number,
): Promise<void> {
  const batches = batchesIn(replication.stream.pieces(), copy.position, untilOffset);
  for await (const batch of whileOwner(batches, copy, replication)) {
    const { commands, offset, database } = batch;
    if (batch.changesLibraries) await copyLibraries(url, copy, replication.runId);
    const { id, runId, received } = replication;
    await copy.commit(await copy.rewriter.commands(commands), { id, runId, offset, database, received });
    replication.committed(batch);
  }
}

const ownershipCheckMs = 1_000;

/**
 * Passes the batches on, and fails if another command takes over while Redis is unreachable, when no commit would
 * reveal that. It checks only between batches, because the link to the cluster takes one call at a time.
 */
async function* whileOwner(batches: AsyncIterable<Batch>, copy: Copy, replication: Replication): AsyncGenerator<Batch> {
  let isWaiting = true;
  let check: Promise<void> | undefined;
  const runCheck = async (): Promise<void> => {
    await copy.checkOwnership().catch((error: Error) => replication.stream.end(error));
    check = undefined;
  };
  const timer = setInterval(() => {
    if (isWaiting && !replication.isConnected) check ??= runCheck();
  }, ownershipCheckMs);
  try {
    for await (const batch of batches) {
      isWaiting = false;
      await check;
      yield batch;
      isWaiting = true;
    }
  } finally {
    clearInterval(timer);
    await check;
  }
}

/**
 * Copies the function libraries from Redis. If Redis is unreachable, it only prints a notice, so that the spooled
 * writes are still committed. A later `--follow` or `--finish` copies the libraries again.
 */
async function copyLibraries(url: Address, copy: Copy, runId: string | undefined): Promise<void> {
  const libraries = await librariesOf(url, runId).catch((error: Error) => {
    if (!(error instanceof Unreachable)) throw error;
    printNotice(`cannot copy a change of the function libraries: ${error.message}`);
  });
  if (libraries) await copy.replaceLibraries(libraries);
}

/**
 * Waits until PSYNC can resume from the stored position: a running importer may still be committing spooled writes that
 * Redis' backlog has lost. Throws LostStream if the position stops advancing.
 */
export async function awaitResumable(url: Address, copy: Copy, knownPosition: Position): Promise<void> {
  for (let position = knownPosition; ; ) {
    const info = await infoOf(url);
    if (canResume(info, position.id, position.offset)) return;
    await sleep(2_000);
    const next = await copy.peek();
    if (next?.phase !== 'following' || next.offset === position.offset)
      throw new LostStream(whyNoResume(info, position));
    position = next;
  }
}

const maxNamedKeys = 3;
/** The key's argument index, for commands where it is not the first argument. */
const keyArgIndexes: Readonly<Record<string, number>> = { BITOP: 2, MSETEX: 2, XGROUP: 2 };

/** Returns the first few keys written between two INFO replies, or none if the backlog does not cover that range. */
export async function keysWritten(url: Address, before: Info, after: Info): Promise<string[]> {
  const [id, offset] = [before.master_replid ?? '', Number(before.master_repl_offset)];
  if (!canResume(after, id, offset)) return [];
  const hasClientDeletes = writesBetween(before, after).some((name) => /del|unlink/.test(name));
  const keys = new Set<string>();
  const untilOffset = Math.min(Number(after.master_repl_offset), offset + batchBytes);
  try {
    // Expiry is replicated as a deletion, and must not be mistaken for a client's write.
    for await (const { commands } of batchesIn(backlogAfter(url, id, offset), { offset, database: 0 }, untilOffset))
      for (const [name = '', ...args] of commands)
        if (!keylessCommands.has(name) && (!keyDeletions.has(name) || hasClientDeletes))
          keys.add(args[(keyArgIndexes[name] ?? 1) - 1]!);
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
  }
  return [...keys].slice(0, maxNamedKeys);
}
