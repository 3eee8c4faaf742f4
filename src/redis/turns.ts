/**
 * Turns to write. Work on a View (scripts/atomic.ts) begins again when a key that it has read changes. Where many
 * clients write one key, that could go on for ever. So after some conflicts a node asks the leader for a turn. Until it
 * is over, the leader appends no entry of other nodes, and only this node's own clients write on it and on the leader.
 *
 * A script on another thread is not in the queue of its keys. It takes a sole turn, in which other scripts wait too.
 *
 * Invariant: turns save repetition, and nothing depends on them. What was read is compared in the log all the same, so
 * a turn may end early, or be granted by a node that leads no more.
 *
 * What waits during a turn is written together after it. The next one begins half as long after it as it took.
 */
import type { Clock, Timer, Timers } from '../env/env.js';
import type { Peers } from '../node/peers/peer-requests.js';
import type { Store } from '../store/store.js';
import type { Forward } from '../transport/types.js';

/** The leader ends a turn that takes longer. */
const maxMs = 300;
/** So many times, at least 1 ms apart, the leader looks whether all earlier writes are applied. */
const maxTries = 50;

export interface TurnsHost {
  readonly id: number;
  readonly env: { readonly clock: Pick<Clock, 'monotonic'>; readonly timers: Pick<Timers, 'after'> };
  readonly store: Pick<Store, 'hush' | 'applied' | 'openCommands'>;
  readonly outbox: { readonly undecided: number };
  readonly raft: { readonly lastIndex: number } | undefined;
  readonly consensus: { readonly leader: number };
  readonly peers: Pick<Peers, 'ask'>;
  /** Takes entries that were kept back. */
  forwarded(entry: Forward): void;
  wake(): void;
  /** Runs the handler of an event. */
  guard(action: () => void): void;
}

interface Turn {
  readonly node: number;
  readonly isSole: boolean;
  readonly since: number;
  readonly timer: Timer;
}

export class Turns {
  readonly #host: TurnsHost;
  /** As leader: the turn that it has granted, the nodes that wait for theirs, and entries of others meanwhile. */
  #turn: Turn | undefined;
  readonly #waiting: { readonly node: number; readonly isSole: boolean; readonly grant: () => void }[] = [];
  #kept: Forward[] = [];
  /** A turn may begin when this one is over. */
  #pause: Timer | undefined;
  /** For how many reasons only own clients may write here. */
  #reasons = 0;
  /** How many of them are sole turns, and the scripts that wait for their end. */
  #soleReasons = 0;
  readonly #held: (() => void)[] = [];

  constructor(host: TurnsHost) {
    this.#host = host;
  }

  /** Does something in a turn of this node, if there is a leader to grant one. */
  async during<T>(work: () => Promise<T>, isSole = false): Promise<T> {
    const { id, consensus, peers, env } = this.#host;
    const { leader } = consensus;
    if (leader === id) await this.take(id, isSole);
    else if (leader !== 0) await peers.ask(['turn', 'take', ...(isSole ? ['sole'] : [])], leader);
    this.#hush(1, isSole);
    let isOver = false;
    const expire = (): void => {
      isOver = true;
      this.#hush(-1, isSole);
    };
    // A thread may take seconds. The leader has ended the turn by then, and writers on this node go on too.
    const timer = isSole ? env.timers.after(maxMs, () => this.#host.guard(expire)) : undefined;
    try {
      if (leader === id || isSole) await this.#settled();
      return await work();
    } finally {
      timer?.cancel();
      if (!isOver) this.#leave(leader, isSole);
    }
  }

  #leave(leader: number, isSole: boolean): void {
    const { id, peers } = this.#host;
    this.#hush(-1, isSole);
    if (leader === id) this.end(id);
    else if (leader !== 0) void peers.ask(['turn', 'end'], leader);
  }

  /** Resolves when no sole turn is under way. */
  async afterSole(): Promise<void> {
    if (this.#soleReasons > 0) await new Promise<void>((resolve) => this.#held.push(resolve));
  }

  /** Waits until this node has applied what clients wrote before the turn, which would only be a conflict. */
  async #settled(): Promise<void> {
    const { raft, store, outbox, env } = this.#host;
    const isOpen = () => store.openCommands + outbox.undecided > 0 || store.applied < (raft?.lastIndex ?? 0);
    for (let tries = 0; tries < maxTries && isOpen(); tries++)
      await new Promise<void>((resolve) => env.timers.after(1, resolve));
  }

  #hush(by: 1 | -1, isSole: boolean): void {
    if (isSole) this.#soleReasons += by;
    if (this.#soleReasons === 0) for (const resolve of this.#held.splice(0)) resolve();
    this.#reasons += by;
    this.#host.store.hush(this.#reasons > 0);
    if (this.#reasons === 0) this.#host.wake();
  }

  // the leader

  /** Resolves when it is the turn of this node. */
  take(node: number, isSole: boolean): Promise<void> {
    return new Promise((grant) => {
      this.#waiting.push({ node, isSole, grant });
      this.#next();
    });
  }

  #next(): void {
    if (this.#turn || this.#pause) return;
    const next = this.#waiting.shift();
    if (!next) return;
    const { clock, timers } = this.#host.env;
    const { node, isSole } = next;
    this.#turn = {
      node,
      isSole,
      since: clock.monotonic(),
      timer: timers.after(maxMs, () => this.#host.guard(() => this.end(node))),
    };
    this.#hush(1, isSole);
    next.grant();
  }

  /** Ends the turn of a node, or takes back that it waits for one. */
  end(node: number): void {
    const turn = this.#turn;
    if (turn?.node !== node) {
      const place = this.#waiting.findIndex((waiting) => waiting.node === node);
      if (place >= 0) this.#waiting.splice(place, 1)[0]!.grant();
      return;
    }
    const { clock, timers } = this.#host.env;
    turn.timer.cancel();
    this.#turn = undefined;
    this.#pause = timers.after(Math.max(1, (clock.monotonic() - turn.since) / 2), () => {
      this.#pause = undefined;
      this.#host.guard(() => this.#next());
    });
    const kept = this.#kept;
    this.#kept = [];
    for (const entry of kept) this.#host.forwarded(entry);
    this.#hush(-1, turn.isSole);
  }

  /** Whether an entry of another node waits for the end of a turn. */
  keeps(entry: Forward): boolean {
    if (!this.#turn || this.#turn.node === entry.from) return false;
    this.#kept.push(entry);
    return true;
  }
}
