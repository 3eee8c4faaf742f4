/** Runs `distributed backup save` and `distributed backup verify`. */
import { randomBytes } from 'node:crypto';
import { accessSync, constants, readdirSync, realpathSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type OpenOptions, openBackup } from '../../apps/archive/open.js';
import { CliError, printNotice } from '../../apps/terminal/report.js';
import { onSignals } from '../../apps/terminal/signals.js';
import { download } from '../../apps/transfer/download.js';
import { describeFileError, interruptible, pluralize, print, withProgress } from '../../apps/transfer/streams.js';
import { withImportWarning } from '../../apps/transfer/unfinished.js';
import type { Address } from '../../client/address.js';
import { type Backup, dateOf, encodeBackup, writeBackup } from '../../core/replica/backup/file.js';
import { DiskError } from '../../shared/env/env.js';
import { realDisk } from '../../shared/env/real-disk.js';

export async function saveBackup(addresses: readonly Address[], path: string): Promise<void> {
  if (path === '-' && process.stdout.isTTY)
    throw new CliError('a backup is not text; name a file, or redirect standard output', 2);
  const target = path === '-' ? undefined : prepareTarget(path);
  const { header, chunks, confirm } = withImportWarning(await download(addresses));
  let bytes = 0;
  async function* countBytes(): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      bytes += chunk.length;
      yield chunk;
    }
  }
  const backup = { header, chunks: countBytes() };
  await withProgress(
    () => `saving: ${Math.floor(bytes / 1024 ** 2)} MiB`,
    () => (target === undefined ? toOutput(backup) : toFile(backup, target)),
  );
  await confirm();
  const summary = `saved ${pluralize(header.state.keys, 'key')} at revision ${header.state.revision}`;
  if (target === undefined) printNotice(summary);
  else await print(`${summary} to ${path}\n`);
}

function toOutput(backup: Backup): Promise<void> {
  const work = async (): Promise<void> => {
    for await (const bytes of encodeBackup(backup)) await print(bytes);
  };
  return interruptible(work, () => 'interrupted; the output is incomplete');
}

const cannotSave = (path: string, why: string): CliError => new CliError(`cannot save to ${path}: ${why}`);

/** Validates the path before any node starts work. Returns the file to replace, with symbolic links resolved. */
function prepareTarget(path: string): string {
  try {
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats?.isDirectory() || path.endsWith('/')) throw new Error('it is a directory; name a file in it');
    if (stats && !stats.isFile()) throw new Error('it is not a regular file; pass - and redirect standard output');
    const target = stats ? realpathSync(path) : path;
    accessSync(dirname(target), constants.W_OK);
    return target;
  } catch (error) {
    throw cannotSave(path, describeFileError(error as Error));
  }
}

/**
 * Removes the temporary files of killed saves. Names are unique, so a concurrent save fails when its file is gone, and
 * never publishes another save's incomplete file.
 */
function removeLeftovers(target: string): void {
  const isLeftover = (name: string): boolean => /^(.*)\.[0-9a-f]{8}\.part$/.exec(name)?.[1] === basename(target);
  try {
    for (const name of readdirSync(dirname(target)).filter(isLeftover)) rmSync(join(dirname(target), name));
  } catch {
    // The backup can still be saved in a directory that is writable but not listable.
  }
}

async function toFile(backup: Backup, target: string): Promise<void> {
  removeLeftovers(target);
  const temporaryPath = `${target}.${randomBytes(4).toString('hex')}.part`;
  const interrupt = (): void => {
    rmSync(temporaryPath, { force: true });
    printNotice(`interrupted; ${target} was not written`);
    process.exit(1);
  };
  const stopListening = onSignals(interrupt, interrupt);
  try {
    await writeBackup(realDisk(), target, temporaryPath, backup);
  } catch (error) {
    throw error instanceof DiskError ? cannotSave(target, describeFileError(error.cause as Error)) : error;
  } finally {
    stopListening();
  }
}

export interface VerifyFlags extends OpenOptions {
  readonly json?: boolean;
}

export async function verifyBackup(path: string, flags: VerifyFlags): Promise<void> {
  const { header, chunks, name, damaged = [] } = await openBackup(path, flags);
  for await (const _ of chunks);
  const { cluster, dataVersion, state } = header;
  const facts = { date: dateOf(header), revision: state.revision, keys: state.keys, dataVersion, cluster };
  const lines = [
    `${name} ${damaged.length > 0 ? 'can be restored, but is damaged' : 'is a complete backup'}`,
    `date          ${facts.date}`,
    `revision      ${state.revision}`,
    `keys          ${state.keys}`,
    `data version  ${dataVersion}`,
    `cluster       ${cluster}`,
    ...damaged.map((object) => `damaged base  ${object}`),
  ];
  const json = { ...facts, ...(damaged.length > 0 && { damaged }) };
  await print(`${flags.json ? JSON.stringify(json) : lines.join('\n')}\n`);
  // Fail although an older base can still be restored, so that monitoring notices the damage in time.
  if (damaged.length > 0)
    throw new CliError(
      `the archive has ${pluralize(damaged.length, 'damaged base')}; a restore still works, with an older base. ` +
        'Check the storage, and keep a second copy with distributed backup save',
    );
}
