/**
 * The recent denials on this node, which ACL LOG returns.
 *
 * Invariant: its memory is bounded whatever clients send, because entries are limited in number, and names in length.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { double, Fields, type Reply } from '../../../execution/commands/replies/reply.js';
import type { DenialContext } from '../../../execution/executor/activity/activity.js';
import type { Client } from '../../../execution/executor/client.js';
import { toLatin1 } from '../../../shared/base/latin1.js';
import type { Env } from '../../../shared/env/env.js';
import { LOCAL_USER } from '../../../shared/protocol/local-admin.js';
import { type Denial, Refusal } from '../../../shared/protocol/permissions.js';
import { hostOf, type Journal } from './journal.js';
import type { LocalAdmin } from './local-admin.js';

interface Dependencies {
  readonly env: Env;
  readonly journal: Journal;
  readonly localAdmin: LocalAdmin;
  readonly replica: ReplicaApi;
}

/** The maximum length of the ACL log, and the time within which equal denials share an entry. Both match Redis. */
const maxEntries = 128;
const mergeWithinMs = 60_000;
const maxClientNameBytes = 256;

/** A cluster request or an HTTP login may be refused before it has a `Client`. */
type Sender = Pick<Client, 'remote' | 'identity'> & Partial<Pick<Client, 'id' | 'name' | 'database'>>;

/** Denials with equal values in all these fields share one log entry. The strings are Latin-1. */
interface Cause {
  readonly reason: 'command' | 'key' | 'channel' | 'auth';
  readonly context: DenialContext;
  readonly object: string;
  readonly username: string;
  readonly command: string;
}

interface Entry extends Cause {
  readonly id: number;
  readonly count: number;
  readonly clientInfo: string;
  readonly createdAt: number;
  readonly updatedAt: number;
}

export class DenialLog {
  readonly #node: Dependencies;
  /** The most recently updated entry is last. */
  #entries: Entry[] = [];
  #nextId = 0;

  constructor(node: Dependencies) {
    this.#node = node;
  }

  /** Records a denial in the ACL log and the node's log. A missing login gets no ACL log entry. */
  add(client: Sender, { refusal, command, object }: Denial, context: DenialContext): void {
    const { user } = client.identity;
    const isCommand = refusal === Refusal.command || refusal === Refusal.subcommand || refusal === Refusal.login;
    const reason = isCommand ? 'command' : refusal === Refusal.channel ? 'channel' : 'key';
    this.#node.journal.logDenial(user, hostOf(client.remote), command, reason, object);
    if (refusal !== Refusal.login) this.#record(client, { reason, context, object, username: toLatin1(user), command });
  }

  /** Records a failed login. An unknown user name is never recorded, because it may be a misplaced password. */
  addFailedLogin(client: Sender, user: string, password = ''): void {
    const { journal, replica, localAdmin } = this.#node;
    if (user === LOCAL_USER && localAdmin.predatesSecret(password)) return;
    if (user !== LOCAL_USER && !replica.users.find(user)) {
      journal.logUnknownUser(hostOf(client.remote));
      return;
    }
    journal.logLogin('wrong', user, hostOf(client.remote));
    const username = toLatin1(user);
    this.#record(client, { reason: 'auth', context: 'toplevel', object: 'AUTH', username, command: 'auth' });
  }

  #record({ id = 0, remote, name = '', database = 0, identity }: Sender, cause: Cause): void {
    const now = this.#node.env.clock.wall();
    const at = this.#entries.findLastIndex(
      (entry) => isSameCause(entry, cause) && now - entry.updatedAt < mergeWithinMs,
    );
    const previousEntry = at < 0 ? { id: this.#nextId++, count: 0, createdAt: now } : this.#entries.splice(at, 1)[0]!;
    const clientInfo =
      `id=${id} addr=${remote} name=${toLatin1(name.slice(0, maxClientNameBytes))} db=${database} ` +
      `cmd=${cause.command} user=${toLatin1(identity.user)}`;
    this.#entries.push({ ...previousEntry, ...cause, count: previousEntry.count + 1, clientInfo, updatedAt: now });
    if (this.#entries.length > maxEntries) this.#entries.shift();
  }

  reset(): void {
    this.#entries = [];
  }

  /** The reply to ACL LOG, with the newest entry first. */
  latest(count: number): Reply {
    const now = this.#node.env.clock.wall();
    const entries = this.#entries.toReversed().slice(0, Math.max(count, 0));
    return entries.map((entry) => describe(entry, now));
  }
}

const isSameCause = (a: Cause, b: Cause): boolean =>
  a.object === b.object &&
  a.command === b.command &&
  a.username === b.username &&
  a.reason === b.reason &&
  a.context === b.context;

const describe = (entry: Entry, now: number): Reply =>
  new Fields([
    ['count', entry.count],
    ['reason', entry.reason],
    ['context', entry.context],
    ['object', entry.object],
    ['username', entry.username],
    ['age-seconds', double(String(Math.max(Math.round(now - entry.updatedAt), 0) / 1_000))],
    ['client-info', entry.clientInfo],
    ['entry-id', entry.id],
    ['timestamp-created', Math.floor(entry.createdAt)],
    ['timestamp-last-updated', Math.floor(entry.updatedAt)],
  ]);
