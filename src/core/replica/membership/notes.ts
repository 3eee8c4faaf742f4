/**
 * Notes that a node leaves for its next start: small text files in the data directory.
 *
 * - `claim`, in a directory that belongs to no cluster yet: the id of a cluster that lists this node, then the
 *   addresses of its members, one a line. That cluster may have no majority to admit the node for a long time, so a
 *   restarted node asks these members at once.
 * - `stray`: why this node stopped. It has data that its own cluster does not know, or lacks data that the cluster has.
 *   The other lines name what it conflicts with: the id of a cluster, or the directory identities of members. The node
 *   does not serve until an operator decides.
 * - `alone`: the same file, after an operator renamed it to let the node go on. A flag cannot express this, because a
 *   supervisor passes the same flags at every start.
 * - `began`: this node has bootstrapped a cluster by itself, and has not yet served for long.
 * - `restored`: this directory was made by a restore or a recovery, and the other nodes are not all back yet. Its
 *   lines: the phase (rejoining.ts), `backup` or `folder`, and the state hash of that source.
 * - `moved`: the number of the start at which this directory last moved, and its new address (arrival.ts).
 * - `left`: for each other member that has moved, its directory identity, the address that it left, and that number.
 * - `others`: the cluster has other members. A node must know whether it can repair a damaged directory from them
 *   before it opens the log, which may have lost the record of the members. After a crash the note may lag behind by
 *   one change. Earlier versions leave it empty.
 */
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Disk, Env } from '../../../shared/env/env.js';
import { readWhole, writeAtomically } from '../../log/files.js';

type NoteName = 'claim' | 'stray' | 'alone' | 'began' | 'others' | 'restored' | 'moved' | 'left';

/** The lines of a note; an empty list if there is no note. */
export function readNote(disk: Disk, directory: string, name: NoteName): string[] {
  const bytes = readWhole(disk, `${directory}/${name}`) ?? new Uint8Array(0);
  return Buffer.from(bytes)
    .toString()
    .split('\n')
    .filter((line) => line !== '');
}

export function hasNote(disk: Disk, directory: string, name: NoteName): boolean {
  return disk.exists(`${directory}/${name}`);
}

/** Writes a note, or deletes it if there are no lines. Returns false after an error of the disk. */
export function writeNote(disk: Disk, directory: string, name: NoteName, lines: readonly string[]): boolean {
  return !catchDiskError(() => {
    if (lines.length > 0) writeAtomically(disk, directory, name, Buffer.from(lines.join('\n')));
    else if (hasNote(disk, directory, name)) disk.unlink(`${directory}/${name}`);
  });
}

const retryMs = 1_000;

interface NoteHost {
  readonly env: Env;
  readonly options: { readonly dataDir: string };
  readonly stopping: boolean;
}

/** A note that must not stay outdated: after a disk error, its latest lines are retried until the node stops. */
export class RetriedNote {
  readonly #host: NoteHost;
  readonly #name: NoteName;
  #unwrittenLines: readonly string[] | undefined;

  constructor(host: NoteHost, name: NoteName) {
    this.#host = host;
    this.#name = name;
  }

  get isPending(): boolean {
    return this.#unwrittenLines !== undefined;
  }

  /** The latest lines, even if the disk does not have them yet. */
  read(): readonly string[] {
    return this.#unwrittenLines ?? readNote(this.#host.env.disk, this.#host.options.dataDir, this.#name);
  }

  write(lines: readonly string[]): void {
    const { env, options } = this.#host;
    // Copy the lines, so that the retry can tell by array identity whether a later write has superseded it.
    const pending = writeNote(env.disk, options.dataDir, this.#name, lines) ? undefined : [...lines];
    this.#unwrittenLines = pending;
    if (pending)
      env.timers.after(retryMs, () => !this.#host.stopping && this.#unwrittenLines === pending && this.write(pending));
  }
}

/** The clusters and directories that this node may ignore, as an operator has decided. */
export function ignoredConflicts(disk: Disk, directory: string): readonly string[] {
  return readNote(disk, directory, 'alone').slice(1);
}

/**
 * Writes the `stray` note, and returns its text: the reason, and how to override it. `conflicts`: what this node
 * conflicts with.
 */
export function writeStray(
  disk: Disk,
  directory: string,
  conflicts: readonly string[],
  reason: string,
  overrideHint: string,
): string {
  const fullMessage = `${reason}; ${overrideHint} rename ${directory}/stray to ${directory}/alone, and start it again`;
  if (writeNote(disk, directory, 'stray', [fullMessage, ...conflicts, ...ignoredConflicts(disk, directory)]))
    return fullMessage;
  const risk = 'so a restart with this directory may serve clients until it meets the other nodes again';
  return `${reason}; cannot write ${directory}/stray, ${risk}: free or repair the disk first`;
}
