/**
 * Carries the log time of a member's last entry forward, also across a restart (outages.ts). To expire a key early
 * destroys data, so in doubt it counts less:
 *
 * - Within one boot of the machine it uses the uptime, which nobody sets.
 * - After a reboot only the wall clock is left. It is read anew each time until an entry arrives, so a correction after
 *   the start corrects the result.
 * - It remembers how far the wall clock has been set back. If the clock gains at least half of that across a reboot, it
 *   has probably been corrected, so that much does not count, once.
 *
 * The file `clock` has a term, that term's log time minus the wall clock, how far that clock is set back, the log time
 * minus the uptime, all in ms, and the id of the boot. These stay the same while a leader leads, so the file is written
 * only for a new term, after a pause of log time, and after the wall clock was set. Without it, nothing is measured.
 *
 * Invariant: once written, the file gives a log time that is not ahead of the running member's.
 */
import type { Clock } from '../../../shared/env/env.js';
import type { ReplicaCore } from '../host.js';
import { SectorNote } from '../sector-note.js';

export type MemberClockHost = Pick<ReplicaCore, 'env' | 'options' | 'store'>;

/** The file lags behind by this much, and at most `maxLagMs`, so that jitter causes no writes. */
const lagMs = 100;
const maxLagMs = 1_000;
/** The least time between two writes for one term, and after a failed one. */
const pauseMs = 900;

/** The words of a file `clock` for this present log time. */
export function clockWords(clock: Clock, term: number, logTime: number, setBackMs = 0): (string | number)[] {
  const offsetTo = (ms: number) => Math.floor(logTime - ms) - lagMs;
  const boot = clock.boot();
  return [term, offsetTo(clock.wall()), setBackMs, ...(boot ? [offsetTo(boot.uptimeMs), boot.id] : [])];
}

export class MemberClock {
  /** The term whose log time this clock shows; 0: none. */
  term: number;
  readonly #clock: Clock;
  readonly #file: SectorNote;
  /** Log time minus `Clock.elapsed`. Undefined after a reboot, until an entry arrives. */
  #offset: number | undefined;
  /** The highest lead of the wall clock over `Clock.elapsed`. The clock is set back by what it lacks of this. */
  #highestLead = Number.NEGATIVE_INFINITY;
  #stored: { term: number; wallOffset: number; setBackMs: number; offset: number };
  #attempt = { term: 0, at: Number.NEGATIVE_INFINITY };

  constructor({ env: { clock, disk }, options, store }: MemberClockHost) {
    this.#clock = clock;
    this.#file = new SectorNote(disk, options.dataDir, 'clock', store.crc32c);
    const words = this.#file.read();
    const [term = 0, wallOffset = 0, setBackMs = 0, uptimeOffset = 0] = words.map(Number);
    const elapsed = clock.elapsed();
    const boot = clock.boot();
    if (boot && boot.id === words[4]) {
      this.#offset = uptimeOffset + boot.uptimeMs - elapsed;
      this.#highestLead = this.#offset - wallOffset + setBackMs;
    }
    this.term = term;
    this.#stored = { term, wallOffset, setBackMs, offset: this.#offset ?? Number.NaN };
  }

  /** The present log time, given that of the last entry. */
  now(lastLogTime: number): number {
    if (this.#offset !== undefined) return this.#clock.elapsed() + this.#offset;
    const byWall = this.#clock.wall() + this.#stored.wallOffset;
    return this.#isCorrected(byWall - lastLogTime) ? byWall - this.#stored.setBackMs : byWall;
  }

  #isCorrected(gainMs: number): boolean {
    return gainMs >= this.#stored.setBackMs / 2;
  }

  /** Sets the clock to the log time of an entry that has just arrived. */
  set(term: number, logTime: number): void {
    const wall = this.#clock.wall();
    const elapsed = this.#clock.elapsed();
    if (this.#offset === undefined && this.term !== 0) {
      const gainMs = wall + this.#stored.wallOffset - logTime;
      const setBackMs = this.#isCorrected(gainMs) ? 0 : this.#stored.setBackMs + Math.max(0, -gainMs);
      this.#highestLead = wall - elapsed + setBackMs;
    }
    this.term = term;
    this.#offset = logTime - elapsed;
    this.#store(this.#offset, wall - elapsed);
  }

  /** To be called every second, because the wall clock may have been set. */
  tick(): void {
    if (this.#offset !== undefined) this.#store(this.#offset, this.#clock.wall() - this.#clock.elapsed());
  }

  /** Begins to rewrite the file if it is outdated. `lead` is the wall clock minus `Clock.elapsed`. */
  #store(offset: number, lead: number): void {
    const { term } = this;
    this.#highestLead = Math.max(this.#highestLead, lead);
    const isCurrent = isClose(offset, this.#stored.offset) && isClose(offset - lead, this.#stored.wallOffset);
    if (this.#file.isWriting || (term === this.#stored.term && isCurrent)) return;
    const now = this.#clock.monotonic();
    if (term === this.#attempt.term && now - this.#attempt.at < pauseMs) return;
    this.#attempt = { term, at: now };
    const setBackMs = this.#highestLead - lead > maxLagMs ? Math.ceil(this.#highestLead - lead) : 0;
    this.#file.write(clockWords(this.#clock, term, this.#clock.elapsed() + offset, setBackMs), () => {
      this.#stored = { term, wallOffset: offset - lead - lagMs, setBackMs, offset: offset - lagMs };
    });
  }
}

const isClose = (ms: number, storedMs: number): boolean => ms >= storedMs && ms - storedMs <= maxLagMs;
