/**
 * Term, vote and start counter. Two files, `vote-1` and `vote-2`, each hold a copy of one sector.
 *
 * ```
 *  0  u32   magic 0x31564c44 ("DLV1")
 *  4  u32   CRC32C of bytes 8 … 511
 *  8  u64   generation: one more with every save
 * 16  u64   term
 * 24  u32   vote
 * 28  u32   start counter
 * 32  16 B  directory identity
 * 48  u32   flags: 1 a bootstrap record exists
 * 52  u32   start nonce: random, drawn when the start counter increases
 * 56  zeros
 * 512 end
 * ```
 *
 * A save durably writes first one copy, then the other. So one of them is valid at any moment, and after the save both
 * are: corruption of either one loses nothing. Recovery uses the newest valid copy. It rewrites the other copy first,
 * so that the one it used stays valid until both are.
 *
 * ## Another process on the same directory
 *
 * The directory lock lets one process use the directory, but the lock may not work, for example, on a
 * volume that two machines share. Each start notes its counter and nonce here. So a process that finds another
 * process's counter or nonce in either copy stops. The nonce distinguishes two processes that start simultaneously with
 * the same counter.
 *
 * Term and vote are written synchronously. Elections are rare, two small writes take less than a millisecond, and no
 * message that depends on them can leave early.
 */

import { equalBytes, getU32, getU64, putU32, putU64 } from '../../shared/base/bytes.js';
import { type Disk, DiskError, type DiskFile, type Random } from '../../shared/env/env.js';
import { corrupt, type DataDir, join, readWhole, writeAtomically } from './files.js';
import { IDENTITY_BYTES } from './meta.js';
import { SECTOR } from './segments/sector.js';
import { type Crc32c, LogError, type VoteState } from './types.js';

export const VOTE_FILES = ['vote-1', 'vote-2'] as const;
export const VOTE_BYTES = SECTOR;
export const VOTE_MAGIC = 0x31564c44;

/** Field offsets of the layout above. */
export const VoteOffset = {
  magic: 0,
  crc: 4,
  generation: 8,
  term: 16,
  vote: 24,
  starts: 28,
  identity: 32,
  flags: 48,
  nonce: 52,
  zeros: 56,
} as const;
const FLAG_BOOTSTRAPPED = 1;

/** The content of one vote file. */
export interface VoteCopy extends VoteState {
  readonly generation: number;
  /** Whether a bootstrap record was ever written, so that recovery can detect the loss of its file. */
  readonly bootstrapped: boolean;
  /** Distinguishes two processes that have the same start counter. */
  readonly nonce: number;
}

export function encodeVote(copy: VoteCopy, identity: Uint8Array, crc32c: Crc32c): Uint8Array {
  const bytes = new Uint8Array(VOTE_BYTES);
  putU32(bytes, VoteOffset.magic, VOTE_MAGIC);
  putU64(bytes, VoteOffset.generation, 'log: generation of the vote', copy.generation);
  putU64(bytes, VoteOffset.term, 'log: term', copy.term);
  putU32(bytes, VoteOffset.vote, copy.vote);
  putU32(bytes, VoteOffset.starts, copy.starts);
  bytes.set(identity, VoteOffset.identity);
  putU32(bytes, VoteOffset.flags, copy.bootstrapped ? FLAG_BOOTSTRAPPED : 0);
  putU32(bytes, VoteOffset.nonce, copy.nonce);
  putU32(bytes, VoteOffset.crc, crc32c(bytes.subarray(8)));
  return bytes;
}

/** Decodes one file. Returns undefined if it is not a valid copy that belongs to this directory. */
export function decodeVote(bytes: Uint8Array, identity: Uint8Array, crc32c: Crc32c): VoteCopy | undefined {
  if (bytes.length !== VOTE_BYTES) return undefined;
  if (getU32(bytes, VoteOffset.magic) !== VOTE_MAGIC) return undefined;
  if (crc32c(bytes.subarray(8)) >>> 0 !== getU32(bytes, VoteOffset.crc)) return undefined;
  if (!equalBytes(bytes.subarray(VoteOffset.identity, VoteOffset.identity + IDENTITY_BYTES), identity))
    return undefined;
  return {
    generation: getU64(bytes, VoteOffset.generation),
    term: getU64(bytes, VoteOffset.term),
    vote: getU32(bytes, VoteOffset.vote),
    starts: getU32(bytes, VoteOffset.starts),
    bootstrapped: (getU32(bytes, VoteOffset.flags) & FLAG_BOOTSTRAPPED) !== 0,
    nonce: getU32(bytes, VoteOffset.nonce),
  };
}

/** What recovery found in the two files. */
export interface FoundVote {
  readonly newest: VoteCopy;
  /** Index into VOTE_FILES of the copy that recovery uses. */
  readonly taken: number;
  /** Paths of files that exist but are not valid. */
  readonly bad: readonly string[];
}

/**
 * Reads both copies and changes nothing. Returns undefined if neither file exists. Throws LogError `corrupt` if no copy
 * is valid.
 */
export function readVotes({ disk, directory, identity, crc32c }: DataDir): FoundVote | undefined {
  const found = VOTE_FILES.map((name) => readWhole(disk, join(directory, name)));
  if (found.every((bytes) => bytes === undefined)) return undefined;
  const copies = found.map((bytes) => bytes && decodeVote(bytes, identity, crc32c));
  const corruptPaths = VOTE_FILES.filter((_, i) => found[i] && !copies[i]).map((name) => join(directory, name));
  let newestIndex = -1;
  for (const [i, copy] of copies.entries()) {
    if (copy && (newestIndex < 0 || copy.generation > copies[newestIndex]!.generation)) newestIndex = i;
  }
  if (newestIndex < 0) throw corrupt(corruptPaths.join(' and '), 0, 'no valid copy of term and vote is left');
  return { newest: copies[newestIndex]!, taken: newestIndex, bad: corruptPaths };
}

/** Opens one file for durable writes. Creates it again if it is missing or has the wrong length. */
function openCopy(disk: Disk, directory: string, name: string, bytes: Uint8Array): DiskFile {
  const path = join(directory, name);
  if (readWhole(disk, path)?.length !== VOTE_BYTES) writeAtomically(disk, directory, name, bytes);
  return disk.open(path, { dsync: true });
}

function takenOverError(directory: string, ownStart: number, otherStart: number): LogError {
  return new LogError(
    'locked',
    `another process has opened ${directory} (start ${otherStart} of this directory; this process is start ${ownStart}): this one stops. ` +
      'Each may have overwritten data that the other acknowledged. Run only one, or give each its own directory',
  );
}

interface VoteFilesOptions extends DataDir {
  readonly random: Random;
}

/** The two files, open for writing. */
export class VoteFiles {
  readonly #options: VoteFilesOptions;
  readonly #files: DiskFile[];
  state: VoteCopy;
  /**
   * This process's start counter and nonce, even if a full disk let only one copy be written. Until the host increments
   * the counter, these are the previous start's.
   */
  #ownStart: Pick<VoteCopy, 'starts' | 'nonce'>;
  /** The number of copies that `watch` is reading. */
  #pendingReads = 0;
  #closed = false;

  private constructor(options: VoteFilesOptions, files: DiskFile[], current: VoteCopy) {
    this.#options = options;
    this.#files = files;
    this.state = current;
    this.#ownStart = current;
  }

  /** Writes both copies again through O_DSYNC and keeps the files open. `found` is the result of `readVotes`. */
  static open(options: VoteFilesOptions, found: FoundVote | undefined): VoteFiles {
    const { disk, directory, identity, crc32c } = options;
    const newest = found?.newest ?? { generation: 0, term: 0, vote: 0, starts: 0, bootstrapped: false, nonce: 0 };
    const rewrittenCopy = { ...newest, generation: newest.generation + 1 };
    const bytes = encodeVote(rewrittenCopy, identity, crc32c);
    const files: DiskFile[] = [];
    const writeOrder = found?.taken === 0 ? [1, 0] : [0, 1];
    for (const i of writeOrder) {
      files[i] = openCopy(disk, directory, VOTE_FILES[i]!, bytes);
      files[i].writeSync(bytes, 0);
    }
    return new VoteFiles(options, files, rewrittenCopy);
  }

  /** Throws LogError `locked` if another process uses the directory. Ignores files that it cannot read. */
  checkAlone(): void {
    for (const name of VOTE_FILES) {
      const error = this.#checkSoleWriter(this.#read(join(this.#options.directory, name)));
      if (error) throw error;
    }
  }

  /**
   * Checks asynchronously whether another process uses the directory, and if so calls `found` with the error. Does
   * nothing while a previous check is still running.
   */
  watch(found: (error: LogError) => void): void {
    if (this.#pendingReads > 0) return;
    const { disk, directory } = this.#options;
    for (const name of VOTE_FILES) {
      this.#pendingReads++;
      disk.read(join(directory, name), (readError, bytes) => {
        this.#pendingReads--;
        const error = readError || this.#closed ? undefined : this.#checkSoleWriter(bytes);
        if (error) found(error);
      });
    }
  }

  /** Returns an error if this copy was written by another process that has started on the directory. */
  #checkSoleWriter(bytes: Uint8Array): LogError | undefined {
    const { directory, identity, crc32c } = this.#options;
    const copy = decodeVote(bytes, identity, crc32c);
    const { starts, nonce } = this.#ownStart;
    const isOtherProcess = copy && (copy.starts > starts || (copy.starts === starts && copy.nonce !== nonce));
    return isOtherProcess ? takenOverError(directory, starts, copy.starts) : undefined;
  }

  /** Reads a vote file, reopening it by name: a network file system shows other machines' writes only on open. */
  #read(path: string): Uint8Array {
    try {
      return readWhole(this.#options.disk, path) ?? new Uint8Array(0);
    } catch (error) {
      if (error instanceof DiskError) return new Uint8Array(0);
      throw error;
    }
  }

  /** Makes the state durable in both copies, one after the other. Throws DiskError or LogError `locked`. */
  save(state: VoteState, bootstrapped: boolean): void {
    // Check before the write: it would overwrite the counter of the other process, and then both would continue.
    this.checkAlone();
    const { identity, crc32c, random } = this.#options;
    const isNewStart = state.starts > this.#ownStart.starts;
    const nonce = isNewStart ? getU32(random.bytes(4), 0) : this.#ownStart.nonce;
    const nextCopy = { ...state, bootstrapped, nonce, generation: this.state.generation + 1 };
    const bytes = encodeVote(nextCopy, identity, crc32c);
    this.#ownStart = nextCopy;
    for (const file of this.#files) file.writeSync(bytes, 0);
    this.state = nextCopy;
  }

  close(): void {
    this.#closed = true;
    for (const file of this.#files) file.close();
  }
}
