/**
 * The file `committed` has the cluster's id, and the index and term of an entry that is committed and on this disk.
 * Raft does not need that. But if a majority starts from old copies of its data directories, this member may have the
 * last copy of acknowledged writes, which only this file tells from an uncommitted tail after a restart.
 *
 * It is written once a second and at a stop, so it may lag. It counts only if the log has that very entry.
 */
import { toHex } from '../../shared/base/bytes.js';
import type { ReplicaCore } from './host.js';
import { SectorNote } from './sector-note.js';

type Dependencies = Pick<ReplicaCore, 'env' | 'options' | 'store' | 'log' | 'raft'>;

export class CommitNote {
  readonly #replica: Dependencies;
  readonly #file: SectorNote;
  #storedIndex = 0;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.#file = new SectorNote(replica.env.disk, replica.options.dataDir, 'committed', replica.store.crc32c);
  }

  /** The index up to which the log was committed before this start, or 0. */
  read(): number {
    const { log } = this.#replica;
    const words = this.#file.read();
    const index = Number(words[1]);
    const isInLog = index >= log.firstIndex() && index <= log.lastIndex();
    if (isInLog && this.#wordsFor(index).join() === words.join()) this.#storedIndex = index;
    return this.#storedIndex;
  }

  #wordsFor(index: number): (string | number)[] {
    const { log } = this.#replica;
    return [toHex(log.bootstrap!.clusterId), index, log.term(index)];
  }

  /** The index to store, or 0 if the file has it. Nobody replaces the entries of a node that is alone. */
  get #newIndex(): number {
    const { raft, log } = this.#replica;
    const index = raft && !raft.isSoleVoter ? Math.min(raft.commit, log.lastDurable) : 0;
    return index > this.#storedIndex && index >= log.firstIndex() ? index : 0;
  }

  /** To be called every second. */
  tick(): void {
    const index = this.#newIndex;
    if (index > 0 && !this.#file.isWriting) this.#file.write(this.#wordsFor(index), () => (this.#storedIndex = index));
  }

  stop(): void {
    if (this.#newIndex > 0) this.#file.writeSync(this.#wordsFor(this.#newIndex));
  }
}
