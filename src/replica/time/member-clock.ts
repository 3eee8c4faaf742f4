/**
 * The file `clock`, by which a restarted member measures how long it was stopped (outages.ts). It is one line, padded
 * with spaces to a sector: a CRC32C of the rest, a term, and that term's log time minus this machine's wall clock in
 * ms.
 *
 * The difference stays the same while a leader leads, so the file is written only for a new term, after a pause of log
 * time, and after the wall clock was set. Nothing waits for the write. Without a valid file, a member measures nothing.
 *
 * Invariant: once written, the file gives a log time that is not ahead of the member's estimate.
 */
import { catchDiskError } from '../../env/disk-errors.js';
import { join, readWhole } from '../../log/files.js';
import { SECTOR } from '../../log/segments/sector.js';
import type { ReplicaCore } from '../host.js';

export type ClockNoteHost = Pick<ReplicaCore, 'env' | 'options' | 'store'>;

/** The file lags behind the estimate by this much, and at most `maxLagMs`, so that jitter causes no writes. */
const lagMs = 100;
const maxLagMs = 1_000;
/** The least time between two writes for one term, and after a failed one. */
const pauseMs = 900;

export class ClockNote {
  readonly #host: ClockNoteHost;
  readonly #path: string;
  #stored = { term: 0, offset: 0 };
  #isWriting = false;
  #attempt = { term: 0, at: Number.NEGATIVE_INFINITY };

  constructor(host: ClockNoteHost) {
    this.#host = host;
    this.#path = join(host.options.dataDir, 'clock');
  }

  /** The stored term, or 0, and its present log time by the wall clock. */
  read(): { term: number; logTime: number } {
    const { disk, clock } = this.#host.env;
    catchDiskError(() => {
      const text = Buffer.from(readWhole(disk, this.#path) ?? []).toString('latin1');
      const [, term = 0, offset = 0] = text.split(' ', 3).map(Number);
      if (text === this.#format(term, offset)) this.#stored = { term, offset };
    });
    return { term: this.#stored.term, logTime: clock.wall() + this.#stored.offset };
  }

  #format(term: number, offset: number): string {
    const text = `${term} ${offset}`;
    return `${this.#host.store.crc32c(Buffer.from(text)) >>> 0} ${text}`.padEnd(SECTOR);
  }

  /** Begins to rewrite the file if it does not give this present log time. */
  keep(term: number, logTime: number): void {
    const { clock } = this.#host.env;
    const offset = Math.floor(logTime - clock.wall());
    const lag = offset - this.#stored.offset;
    if (this.#isWriting || (term === this.#stored.term && lag >= 0 && lag <= maxLagMs)) return;
    const now = clock.monotonic();
    if (term === this.#attempt.term && now - this.#attempt.at < pauseMs) return;
    this.#attempt = { term, at: now };
    catchDiskError(() => this.#write(term, offset - lagMs));
  }

  #write(term: number, offset: number): void {
    const { env, options } = this.#host;
    if (!env.disk.exists(this.#path)) {
      env.disk.open(this.#path, { create: true }).close();
      env.disk.syncDir(options.dataDir);
    }
    const file = env.disk.open(this.#path, { dsync: true });
    file.write(Buffer.from(this.#format(term, offset)), 0, (error) => {
      this.#isWriting = false;
      if (!error) this.#stored = { term, offset };
      catchDiskError(() => file.close());
    });
    this.#isWriting = true;
  }
}
