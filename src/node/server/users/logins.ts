/**
 * Checks passwords. A chosen password takes scrypt, some tenths of a second on one of the few threads that also write
 * the log. So checks have an order (check-queue.ts), and equal logins share one: a thousand clients of a few users are
 * back at once after a restart, also while others try passwords.
 *
 * One user from one address can try one password at a time. After a wrong one the next has to wait, longer each time.
 * Other users and addresses are not delayed. This applies however the passwords are hashed. If many attempts are
 * queued, an attempt whose clients have all disconnected is dropped without a penalty. If few are queued, it is still
 * checked, because a correct password resets the backoff.
 *
 * Invariants: the cached mark of a correct password is useless outside this process. It does not let a login skip
 * earlier attempts of that user and address, or it would quickly reveal which of many guesses is correct. Only a token
 * is too long to guess, so a correct one never waits. It does not reset the pauses either, because behind a proxy it
 * shares its address with clients that guess passwords. A password that was taken from its user in the meantime is
 * wrong.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { digestOf, isScryptHash, isToken, matchesPassword } from '../../../core/replica/users/secrets.js';
import type { Env, Timer } from '../../../shared/env/env.js';
import { LOCAL_USER } from '../../../shared/protocol/local-admin.js';
import { CheckQueue, setBounded } from './check-queue.js';
import type { LocalAdmin } from './local-admin.js';

interface Dependencies {
  readonly env: Env;
  readonly localAdmin: LocalAdmin;
  readonly replica: ReplicaApi;
}

/** The time that a client has to log in, if a login is required. */
export const loginTimeoutMs = 10_000;
/** The maximum input from a client before its required login. */
export const maxPreLoginBytes = 65_536;
const firstPauseMs = 250;
const longestPauseMs = 8_000;
/** The failure count of a user and address resets after this long without a wrong password. */
const failureResetMs = 60_000;
/** The maximum number of pending login attempts per address. Further attempts are refused. */
const maxPendingAttempts = 1_000;
/**
 * With more pending attempts from an address than this, those of disconnected clients are dropped. Clients that merely
 * have an outdated password should stay below it.
 */
const fewPendingAttempts = 8;

interface Failures {
  readonly count: number;
  readonly lastMs: number;
  readonly untilMs: number;
}

/** A password that a user tries from an address. */
interface Attempt {
  readonly name: string;
  readonly password: Uint8Array;
  readonly address: string;
  /** The user and address, as a map key. */
  readonly pair: string;
  /** One function per waiting client, which returns whether that client has disconnected. */
  readonly clients: (() => boolean)[];
}

/** Whether a password is correct, or undefined if the check was skipped because its clients had disconnected. */
type Outcome = Promise<boolean | undefined>;

export class Logins {
  readonly #node: Dependencies;
  /** The HMAC key for *marks*, which identify a password and hash pair without revealing the password. */
  readonly #hmacKey: Uint8Array;
  /** The marks (see `#hmacKey`) of passwords that were verified as correct. */
  readonly #verifiedMarks = new Map<string, true>();
  /** Checks in progress, by mark. */
  readonly #runningChecks = new Map<string, Promise<boolean>>();
  /** The undecided attempts by user, address and password, and the latest attempt for each user and address. */
  readonly #attempts = new Map<string, Pick<Attempt, 'clients'> & { readonly outcome: Outcome }>();
  readonly #lastAttempts = new Map<string, Outcome>();
  readonly #pendingCounts = new Map<string, number>();
  readonly #failures = new Map<string, Failures>();
  readonly #queue: CheckQueue;
  readonly #backoffTimers = new Set<Timer>();
  #isStopped = false;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#hmacKey = Uint8Array.from(node.env.random.bytes(32));
    this.#queue = new CheckQueue(node.env);
  }

  /** Whether this is a password of the user. `address`: the host of the client. */
  async check(name: string, password: Uint8Array, address: string, isGone = () => false): Outcome {
    if (name === LOCAL_USER)
      return this.#node.localAdmin.verifyProof(Buffer.from(password).toString('latin1'), address);
    if (this.#skipsThrottle(name, password)) return true;
    const pair = JSON.stringify([this.#node.replica.users.find(name)?.name ?? '', address]);
    return this.#enqueueAttempt({ name, password, address, pair, clients: [isGone] });
  }

  /** Cancels all timers. Waiting attempts never resolve. */
  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#backoffTimers) timer.cancel();
    this.#queue.stop();
  }

  /** Whether the password can be accepted without scrypt: its digest matches, or the user has `nopass`. */
  #matchesWithoutScrypt(name: string, password: Uint8Array): boolean {
    const user = this.#node.replica.users.find(name);
    return user?.isOn === true && (user.isOpen || user.secrets.includes(digestOf(this.#node.env.secrets, password)));
  }

  /** Whether the password is correct and needs no throttling: it is an unguessable token, or the user has `nopass`. */
  #skipsThrottle(name: string, password: Uint8Array): boolean {
    return (
      (isToken(password) || this.#node.replica.users.find(name)?.isOpen === true) &&
      this.#matchesWithoutScrypt(name, password)
    );
  }

  #recordOutcome(pair: string, isPasswordCorrect: boolean): boolean {
    if (isPasswordCorrect) this.#failures.delete(pair);
    else this.#recordFailure(pair);
    return isPasswordCorrect;
  }

  /** Identical attempts share one check. Different attempts of the same user and address run in sequence. */
  #enqueueAttempt(attempt: Attempt): Outcome {
    const { name, address, pair, password, clients } = attempt;
    const id = this.#mark(JSON.stringify([name, address]), password);
    const identicalAttempt = this.#attempts.get(id);
    identicalAttempt?.clients.push(...clients);
    if (identicalAttempt) return identicalAttempt.outcome;
    const pendingCount = this.#pendingCounts.get(address) ?? 0;
    if (pendingCount >= maxPendingAttempts) return Promise.resolve(this.#recordOutcome(pair, false));
    this.#pendingCounts.set(address, pendingCount + 1);
    const outcome: Outcome = this.#decide(attempt, this.#lastAttempts.get(pair)).then((isPasswordCorrect) => {
      this.#attempts.delete(id);
      if (this.#lastAttempts.get(pair) === outcome) this.#lastAttempts.delete(pair);
      const left = this.#pendingCounts.get(address)! - 1;
      if (left > 0) this.#pendingCounts.set(address, left);
      else this.#pendingCounts.delete(address);
      return isPasswordCorrect;
    });
    this.#attempts.set(id, { clients, outcome });
    this.#lastAttempts.set(pair, outcome);
    return outcome;
  }

  async #decide({ name, password, address, pair, clients }: Attempt, before: Outcome | undefined): Outcome {
    const hasManyPending = () => this.#pendingCounts.get(address)! > fewPendingAttempts;
    const hadManyPending = hasManyPending();
    const isDropped = () => (hadManyPending || hasManyPending()) && clients.every((isGone) => isGone());
    await before;
    if (!isDropped()) await this.#pause(pair);
    if (isDropped()) return undefined;
    if (this.#matchesWithoutScrypt(name, password)) return this.#recordOutcome(pair, true);
    const scryptHashes = this.#scryptHashesOf(name);
    if (scryptHashes.length === 0) return this.#recordOutcome(pair, false);
    const verifiedHash = scryptHashes.find((secret) => this.#verifiedMarks.has(this.#mark(secret, password)));
    if (verifiedHash) this.#queue.trust(address);
    const matchingHash =
      verifiedHash ??
      (await this.#queue.run(address, this.#failures.has(pair), () => this.#findMatchingHash(scryptHashes, password)));
    return this.#recordOutcome(pair, matchingHash !== undefined && this.#scryptHashesOf(name).includes(matchingHash));
  }

  #scryptHashesOf(name: string): readonly string[] {
    const user = this.#node.replica.users.find(name);
    return user?.isOn ? user.secrets.filter(isScryptHash) : [];
  }

  #mark(text: string, password: Uint8Array): string {
    const bytes = Buffer.concat([Buffer.from(`${text} `), password]);
    return Buffer.from(this.#node.env.secrets.sign(this.#hmacKey, bytes)).toString('latin1');
  }

  /** Finds the hash that matches this password. */
  async #findMatchingHash(scryptHashes: readonly string[], password: Uint8Array): Promise<string | undefined> {
    for (const secret of scryptHashes) if (await this.#checkHash(secret, password)) return secret;
    return undefined;
  }

  /** Checks a password against a hash, reusing a cached or running check from any address. */
  #checkHash(secret: string, password: Uint8Array): Promise<boolean> {
    const mark = this.#mark(secret, password);
    if (this.#verifiedMarks.has(mark)) return Promise.resolve(true);
    const inProgress = this.#runningChecks.get(mark);
    if (inProgress) return inProgress;
    const check = matchesPassword(this.#node.env.secrets, secret, password).then((isPasswordCorrect) => {
      this.#runningChecks.delete(mark);
      if (isPasswordCorrect) setBounded(this.#verifiedMarks, mark, true);
      return isPasswordCorrect;
    });
    this.#runningChecks.set(mark, check);
    return check;
  }

  /** Waits out the backoff after the last wrong password of this user and address. */
  #pause(pair: string): Promise<void> {
    const left = (this.#failures.get(pair)?.untilMs ?? 0) - this.#node.env.clock.monotonic();
    if (left <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      if (this.#isStopped) return;
      const timer = this.#node.env.timers.after(left, () => {
        this.#backoffTimers.delete(timer);
        resolve();
      });
      this.#backoffTimers.add(timer);
    });
  }

  #recordFailure(pair: string): void {
    const now = this.#node.env.clock.monotonic();
    const before = this.#failures.get(pair);
    const count = before && now - before.lastMs < failureResetMs ? before.count + 1 : 1;
    const pauseMs = Math.min(firstPauseMs * 2 ** (count - 1), longestPauseMs);
    setBounded(this.#failures, pair, { count, lastMs: now, untilMs: now + pauseMs });
  }
}
