/** The interface between a node and its log on disk. log.ts explains the files and the invariants. */

import type { Clock, Disk, Random, Timers } from '../../shared/env/env.js';
import type { LogEvent } from '../../shared/env/log-event.js';

/**
 * Computes a CRC32C (Castagnoli, reflected, initial and final inversion; crc32c("123456789") = 0xE3069283). `seed` is
 * the CRC of the preceding bytes, 0 at the start. `from` and `to` limit the range, which saves the caller a view.
 */
export type Crc32c = (bytes: Uint8Array, seed?: number, from?: number, to?: number) => number;

/** The identity of a data directory. It is created once, and is durable before the node connects to any peer. */
export interface DataDirIdentity {
  /** The format version of the data directory, currently 1. */
  readonly format: number;
  readonly nodeId: number;
  /** 16 random bytes. */
  readonly identity: Uint8Array;
}

/**
 * The bootstrap record of a cluster. The initial member with the lowest id makes it durable, then every other listed
 * member adopts it.
 */
export interface BootstrapRecord {
  /** 16 random bytes. */
  readonly clusterId: Uint8Array;
  readonly members: readonly { readonly id: number; readonly address: string; readonly identity: Uint8Array }[];
}

/** Term, vote and start counter. The log keeps two copies and writes one after the other. */
export interface VoteState {
  readonly term: number;
  readonly vote: number;
  /** How often a node was started on this directory. Every start increases it, durably. */
  readonly starts: number;
}

/**
 * - `corrupt`: data on disk is damaged, and the node must not serve.
 * - `locked`, `other-node`, `format`: this process must not use the directory.
 * - `disk`: a write or fsync failed, which is fatal.
 * - `full`: there is no space for a new directory, or for a snapshot. The snapshot may be tried again.
 * - `superseded`: there is already a newer snapshot, or the log was replaced. Only snapshots fail with this.
 */
type LogErrorCode = 'corrupt' | 'locked' | 'other-node' | 'format' | 'disk' | 'full' | 'superseded';

/** An error of the log. Its message names the file. */
export class LogError extends Error {
  readonly code: LogErrorCode;
  constructor(code: LogErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

/** The snapshot metadata that the host supplies before it writes the content. */
export interface NewSnapshot {
  /** The last entry that the snapshot includes. It is committed and applied. */
  readonly index: number;
  readonly term: number;
  /** Log time of that entry in milliseconds. */
  readonly logTime: number;
  /** 16 hexadecimal digits. */
  readonly stateHash: string;
  /**
   * Opaque host metadata, unique to each snapshot file. Two snapshots of the same state may order their records
   * differently, so a transfer must not mix them.
   */
  readonly meta: Uint8Array;
}

/** A finished snapshot. In a transfer between members, (index, term, stateHash, size, meta) identify it. */
export interface SnapshotInfo extends NewSnapshot {
  /** The size of the snapshot's content in bytes. */
  readonly size: number;
  /** Number of records, as the host counts them. */
  readonly count: number;
}

export interface SnapshotTrailer {
  readonly count: number;
  /** Must equal the state hash of `NewSnapshot`: a check that the content is the one that was announced. */
  readonly stateHash: string;
}

/** A completion callback. It is called exactly once, and always asynchronously. */
export type Done = (error?: LogError) => void;

/**
 * Writes a snapshot. Each call must wait for `done` of the one before. After an error, the writer is finished; `abort`
 * is allowed but not necessary.
 */
export interface SnapshotWriter {
  /** Appends content of any length. The caller must not change `bytes` before `done`. */
  write(bytes: Uint8Array, done: Done): void;
  /**
   * Publishes the snapshot: `done` means that it is durable under its name. Waits until the log is durable up to the
   * snapshot's index. After the errors `full` and `superseded`, nothing of the snapshot is left on disk.
   */
  finish(trailer: SnapshotTrailer, done: Done): void;
  /** Cancels the snapshot and removes the file. Nothing is called back any more. */
  abort(): void;
}

/**
 * Reads the content of a snapshot and verifies it block by block. It still works after a newer snapshot has replaced
 * this one, until the log needs the disk space. The caller must close it.
 */
export interface SnapshotReader {
  readonly info: SnapshotInfo;
  /** The size of the snapshot's content in bytes. */
  readonly size: number;
  /**
   * Fills `into` with content from `offset` on. Returns the number of bytes, which is smaller than `into` only at the
   * end. Throws LogError `corrupt`, `disk` or `superseded`.
   */
  read(offset: number, into: Uint8Array): number;
  close(): void;
}

/** Receives a snapshot from another member. The received part survives the end of the connection and of the process. */
export interface SnapshotReceiver {
  /** The number of content bytes already received and verified. The sender resumes from this offset. */
  readonly verified: number;
  /** Appends content. The caller must not change `bytes` before `done`. */
  write(bytes: Uint8Array, done: Done): void;
  /**
   * Publishes the snapshot after all content was written. If the log holds the snapshot's last entry, the entries after
   * it stay (§7). Otherwise the log becomes empty and continues at index + 1. The caller must not append before `done`.
   */
  install(done: Done): void;
  /**
   * Closes the file, which stays on disk so that the transfer can resume. Nothing is called back any more. Has no
   * effect during `install`.
   */
  close(): void;
}

/**
 * Lets the host load the newest snapshot before recovery, which then need not read it again. `snapshot` is undefined if
 * no snapshot can be opened. Recovery may still choose a different snapshot. The host must rethrow read errors.
 */
export type Preload = (
  snapshot: SnapshotReader | undefined,
  dataDir: Pick<DataDirIdentity, 'identity'> & Pick<VoteState, 'starts'>,
) => Promise<void>;

export interface LogOptions {
  readonly disk: Disk;
  readonly random: Random;
  readonly crc32c: Crc32c;
  readonly directory: string;
  readonly nodeId: number;
  /**
   * Maximum bytes of a segment, a multiple of 512. Default 16 MiB; tests use less. On a small disk, segments are
   * smaller. A batch that does not fit into one gets a segment of its own size.
   */
  readonly segmentBytes?: number;
  /** Bytes of recent entries that stay in memory for followers. Default 32 MiB. The log reads older ones from disk. */
  readonly cacheBytes?: number;
  /** Maximum bytes of one write. A single record that is larger is written alone. Default 4 MiB. */
  readonly batchBytes?: number;
  /** Bytes of log to retain before the newest snapshot, for slow followers. Default 16 MiB. */
  readonly tailBytes?: number;
  /**
   * Whether to open a corrupt directory as `damaged`, with its valid part, for a host that restores the rest from the
   * other members. May be a predicate, which receives the bootstrap record if a valid one exists. A directory with a
   * corrupt `meta` never opens. Default: false.
   */
  readonly repair?: boolean | ((bootstrap: BootstrapRecord | undefined) => boolean);
  /** Called before recovery reads the snapshots and segments of a directory whose vote is valid. */
  readonly preload?: Preload;
  /** The type of the entries that `Log.recoveredConfigs` lists, so that the host need not read all entries again. */
  readonly configType?: number;
  /** Reports recovery progress: the fraction of the segments read so far, from 0 to 1. */
  readonly onScan?: (share: number) => void;
  /** Lets other work run between the steps of a long operation. By default, only promise callbacks run there. */
  readonly defer?: Timers['defer'];
  /** Measures the time of writes. Without a clock, `writeLatency` reports 0. */
  readonly clock?: Pick<Clock, 'monotonic'>;
  /**
   * Receives warnings for the operator about problems that the log survives: a torn write that it cut off, a damaged
   * copy of the vote, a full disk.
   */
  readonly onWarning?: (message: string, event: LogEvent) => void;
}

/** Statistics of the durable writes of the last 10 s (at most 32 of them), in milliseconds. */
export interface WriteLatency {
  readonly writes: number;
  readonly medianMs: number;
  readonly slowestMs: number;
  /** Duration of the current write so far; 0 if there is none. */
  readonly inFlightMs: number;
}

/** The free space available to the log. This depends on the size of the state and on the other users of the disk. */
export interface LogSpace {
  /** The largest entry with client data that may be appended now, in bytes; 0 if none may. */
  readonly entryBytes: number;
  /** The largest delete-only entry that may be appended now, in bytes. */
  readonly deletionBytes: number;
  /** Size of the log in bytes at which a snapshot is due; Infinity if the free space is unknown. */
  readonly logBytes: number;
  /** True if there is no disk space for the next segment, but a newer snapshot would free some. */
  readonly pressed: boolean;
}
