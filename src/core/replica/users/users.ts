/**
 * The current users on this node, and the resulting permissions of each connection.
 *
 * Everything follows from the replicated record: when an entry with a new one is applied, the node authorizes every
 * connection again. So a change holds on each node that is linked to the leader as soon as the entry is there, and also
 * for connections that are open. A connection whose user may not log in any more ends.
 *
 * A node that starts knows the newest record from its log before it has applied it, and enforces it. Its entry
 * may never be committed, so the node stops using it once the store has applied that index, or an entry of a later
 * term.
 */

import { LOCAL_USER } from '../../../shared/protocol/local-admin.js';
import type { Permissions } from '../../../shared/protocol/permissions.js';
import { RecordOffset } from '../../log/record.js';
import type { Entry } from '../../raft/types.js';
import { USERS_KEY } from '../../store/config.js';
import { EntryType } from '../../store/store.js';
import type { Application } from '../application.js';
import type { ReplicaCore } from '../host.js';
import {
  allUsers,
  closedUsers,
  DEFAULT_USER,
  findUser,
  parseUsers,
  permissionsOf,
  type User,
  type UserList,
} from './record.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'log' | 'env'> {
  readonly application: Pick<Application, 'connections'>;
}

/** The user of a connection. */
export interface Identity {
  readonly user: string;
  /** Whether the client has authenticated. If not, the user is `default`, which may need no login. */
  readonly isProved: boolean;
}

export const anonymousIdentity: Identity = { user: DEFAULT_USER, isProved: false };

/** The newest users record in the log at startup, with the index and term of its entry. */
export interface LoggedUsers {
  readonly index: number;
  readonly term: number;
  readonly value: Uint8Array;
}

const permissionsKeyOf = ({ categories, rules, exactRules, commands }: User): string =>
  JSON.stringify([categories, rules, exactRules, commands]);

export class Users {
  readonly #replica: Dependencies;
  /** The users record found in the log at startup. Undefined once the store has passed its entry. */
  #usersRecordInLog: LoggedUsers | undefined;
  #isStale = false;
  #wereUsersUnknown: boolean;
  #applyWaiters: { readonly index: number; readonly resolve: () => void }[] = [];
  #recordBytes: Uint8Array | undefined;
  #list: UserList = [];
  /** Interned permissions. Equal permissions share one object, so unchanged users are recognized by identity. */
  #permissions = new Map<string, Permissions | 'all'>();
  /** Permissions cached by user, because every executor request looks them up. */
  #permissionsByUser = new WeakMap<User, Permissions | 'all'>();

  constructor(replica: Dependencies, usersRecordInLog: LoggedUsers | undefined) {
    this.#replica = replica;
    this.#usersRecordInLog = usersRecordInLog;
    this.#read();
    this.#wereUsersUnknown = this.areUnknown;
  }

  /** All users of the record, as of the last applied entry. */
  get list(): UserList {
    return this.#list;
  }

  /** Called for each staged entry. Returns whether the users may change. */
  onStaged(entry: Entry): boolean {
    if (entry.bytes[RecordOffset.type] === EntryType.config) this.#isStale = true;
    return this.#isStale;
  }

  /** Called when the store has applied all staged entries. */
  applied(): void {
    if (this.#isStale || this.#hasPassedUsersEntry) this.refresh();
    if (this.#wereUsersUnknown && !this.areUnknown) {
      this.#wereUsersUnknown = false;
      this.#replica.application.connections.authorizeAll();
    }
    if (this.#applyWaiters.length === 0) return;
    const { applied } = this.#replica.store;
    const readyWaiters = this.#applyWaiters.filter(({ index }) => index <= applied);
    this.#applyWaiters = this.#applyWaiters.filter(({ index }) => index > applied);
    for (const { resolve } of readyWaiters) resolve();
  }

  /** Resolves when this node has applied entry `index`. */
  waitUntilApplied(index: number): Promise<void> {
    if (index <= this.#replica.store.applied) return Promise.resolve();
    return new Promise((resolve) => void this.#applyWaiters.push({ index, resolve }));
  }

  /** Reloads the users, and reauthorizes all connections if they have changed. */
  refresh(): void {
    this.#isStale = false;
    if (this.#read()) this.#replica.application.connections.authorizeAll();
  }

  /**
   * Whether the entry of `#usersRecordInLog` has been applied, or never will be because an entry of a later term was
   * applied.
   */
  get #hasPassedUsersEntry(): boolean {
    if (!this.#usersRecordInLog) return false;
    const { store, log } = this.#replica;
    const { applied } = store;
    // The applied index may be outside the log, because a snapshot replaces the log before the store loads it.
    const isInLog = applied >= log.firstIndex() - 1 && applied <= log.lastIndex();
    return applied >= this.#usersRecordInLog.index || (isInLog && log.term(applied) > this.#usersRecordInLog.term);
  }

  /** Reads the users record. Returns whether it has changed. */
  #read(): boolean {
    const { store } = this.#replica;
    if (this.#hasPassedUsersEntry) this.#usersRecordInLog = undefined;
    const value = this.#usersRecordInLog?.value ?? store.system(USERS_KEY);
    const isRecordUnchanged =
      this.#recordBytes === undefined ? value === undefined : value && Buffer.compare(value, this.#recordBytes) === 0;
    this.#recordBytes = value;
    if (isRecordUnchanged) return false;
    this.#list = value ? parseUsers(value) : [];
    const oldPermissions = this.#permissions;
    this.#permissions = new Map();
    this.#permissionsByUser = new WeakMap();
    for (const user of this.all) {
      const text = permissionsKeyOf(user);
      this.#permissions.set(text, oldPermissions.get(text) ?? permissionsOf(user));
    }
    return true;
  }

  /** Whether a node that authenticates clients does not know its users yet, and so cannot assume open access. */
  get areUnknown(): boolean {
    const { env, store, log } = this.#replica;
    return (
      this.#recordBytes === undefined &&
      env.network.tls?.asksClients === true &&
      (!log.bootstrap || store.applied === 0)
    );
  }

  find(name: string): User | undefined {
    return findUser(this.areUnknown ? closedUsers : this.#list, name);
  }

  get all(): UserList {
    return allUsers(this.#list);
  }

  /** Returns a connection's permissions. `none` means that it must log in first. */
  permissionsOf({ user: name, isProved }: Identity): Permissions | 'all' | 'none' {
    if (name === LOCAL_USER) return 'all';
    const user = this.find(name);
    if (!user?.isOn || !(isProved || user.isOpen)) return 'none';
    if (!this.#permissionsByUser.has(user))
      this.#permissionsByUser.set(user, this.#permissions.get(permissionsKeyOf(user)) ?? permissionsOf(user));
    return this.#permissionsByUser.get(user)!;
  }

  /**
   * The number that stands for a user in the sessions that it owns (docs/internals/formats.md, "Sessions"). 0: the
   * sessions have no owner, because any client can act as this user.
   */
  sessionOwner({ user }: Identity): number {
    if (user === DEFAULT_USER ? this.find(user)?.isOpen : user === LOCAL_USER && this.isOpen) return 0;
    const digest = Buffer.from(this.#replica.env.secrets.digest(Buffer.from(user)));
    return Number(digest.readBigUInt64LE() % 2n ** 52n) + 1;
  }

  /** Whether a connection without a login may do everything, as on a cluster without users. */
  get isOpen(): boolean {
    return this.permissionsOf(anonymousIdentity) === 'all';
  }
}
