/**
 * The users of calls. A token has a user and an end, and is signed with the stored hashes of that user's passwords. So
 * every node accepts it, no node stores it, and a new password revokes it.
 */

import type { User } from '../../core/replica/users/record.js';
import { anonymousIdentity } from '../../core/replica/users/users.js';
import { refusal } from '../../execution/commands/etcd/errors.js';
import { type Client, newClient } from '../../execution/executor/client.js';
import { OWN_PREFIX } from '../../shared/protocol/certificate-names.js';
import { LOCAL_USER } from '../../shared/protocol/local-admin.js';
import { tlsFaultOf } from '../server/extra-ports.js';
import type { Node } from '../server/node.js';
import { identityOf } from '../server/users/gate.js';
import { hostOf } from '../server/users/journal.js';
import type { Call, Peer, Wire } from './call.js';
import { noLeader } from './errors.js';
import { tokenMs } from './limits.js';

const noUser = refusal('invalidArgument', 'etcdserver: user name is empty');
const unusedCommonName = refusal(
  'invalidArgument',
  "etcdserver: user name is empty; to log in by a certificate's common name, start the nodes with --etcd-common-name",
);
const invalidToken = refusal('unauthenticated', 'etcdserver: invalid auth token');
const notEnabled = refusal('failedPrecondition', 'etcdserver: authentication is not enabled');
const wrongPassword = refusal('invalidArgument', 'etcdserver: authentication failed, invalid user ID or password');

/** A user's name, the end in Unix milliseconds, and a signature of 32 bytes. */
const tokenForm = /^[\w-]+\.\d+\.[\w-]{43}$/;

type Credentials = Pick<Wire, 'peer' | 'token'>;

/** The last login of a connection. It holds while the users are the same. */
interface Login {
  readonly token: string | undefined;
  readonly users: unknown;
  readonly endMs: number;
  readonly client: Client;
}

export class Auth {
  readonly #node: Node;
  readonly #logins = new WeakMap<Peer, Login>();

  constructor(node: Node) {
    this.#node = node;
  }

  /** Throws if a connection violates the node's rules for TLS and client certificates. */
  checkEncryption(peer: Peer): void {
    const fault = tlsFaultOf(this.#node, peer);
    if (fault) throw refusal('permissionDenied', fault);
  }

  #tokenOf(user: User, endMs: number): string {
    const { env, replica } = this.#node;
    const claim = `${Buffer.from(user.name).toString('base64url')}.${endMs}`;
    const key = Buffer.from(`${user.secrets} ${user.isOpen} ${replica.log.bootstrap?.clusterId}`);
    return `${claim}.${Buffer.from(env.secrets.sign(key, Buffer.from(claim))).toString('base64url')}`;
  }

  /** The certificates of `distributed cert` say by their URIs whom they stand for. */
  #userByCommonName({ encryption }: Peer): User | undefined {
    const { commonName, uris = [] } = encryption?.certificate ?? {};
    if (!commonName || commonName === LOCAL_USER || uris.some((uri) => uri.startsWith(OWN_PREFIX))) return undefined;
    return this.#node.replica.users.find(commonName);
  }

  #logIn({ peer, token }: Credentials): Login {
    const { env, options, replica } = this.#node;
    const { users } = replica;
    const [name = '', end] = token?.split('.') ?? [];
    const user = token ? users.find(Buffer.from(name, 'base64url').toString()) : undefined;
    // A user without a password has no secret to sign with, unless anybody may be that user.
    const expected = user?.isOn && (user.isOpen || user.secrets.length > 0) && this.#tokenOf(user, Number(end));
    const digestOf = (text: string) => env.secrets.digest(Buffer.from(text));
    const isValid = !!expected && env.secrets.equal(digestOf(expected), digestOf(token!));
    // As in etcd, an open cluster ignores a header meant for a proxy. A revoked token must not become `default`.
    if (token && !isValid && (!users.isOpen || tokenForm.test(token))) throw invalidToken;
    const proved = isValid ? user : options.etcdCommonName && this.#userByCommonName(peer);
    const identity = proved ? { user: proved.name, isProved: true } : identityOf(peer, users);
    const endMs = isValid ? Number(end) : Number.POSITIVE_INFINITY;
    return { token, users: users.list, endMs, client: newClient(0, peer.remote, 0, 'line', identity) };
  }

  /** Returns the client of a call, or throws. A stream outlives the end of its token, but not its password. */
  clientOf(wire: Credentials, isRunning = false): Client {
    const { peer, token } = wire;
    const { env, replica } = this.#node;
    if (replica.users.areUnknown) throw noLeader;
    this.checkEncryption(peer);
    let login = this.#logins.get(peer);
    if (!login || login.token !== token || login.users !== replica.users.list) {
      login = this.#logIn(wire);
      this.#logins.set(peer, login);
    }
    if (token && !isRunning && !(login.endMs > env.clock.wall())) throw invalidToken;
    if (replica.users.permissionsOf(login.client.identity) === 'none')
      throw !login.client.identity.isProved && this.#userByCommonName(peer) ? unusedCommonName : noUser;
    peer.isKnown = true;
    return login.client;
  }

  /** Whether a call has a user. */
  accepts(wire: Credentials): boolean {
    try {
      this.clientOf(wire);
      return true;
    } catch {
      return false;
    }
  }

  /** Resolves with a token. */
  async authenticate(call: Call, name: string, password: string): Promise<string> {
    const { env, replica, executor, logins, journal, denials } = this.#node;
    const { remote } = call.wire.peer;
    await executor.reading.behindBarrier(() => {}, false);
    if (replica.users.isOpen && !replica.users.find(name)?.secrets.length) throw notEnabled;
    const isCorrect =
      name !== LOCAL_USER && (await logins.check(name, Buffer.from(password), hostOf(remote), () => call.isClosed));
    const user = replica.users.find(name);
    if (!isCorrect || !user) {
      if (isCorrect === false) denials.addFailedLogin({ remote, identity: anonymousIdentity }, name);
      throw wrongPassword;
    }
    journal.logLogin('in', name, hostOf(remote));
    call.wire.peer.isKnown = true;
    return this.#tokenOf(user, Math.floor(env.clock.wall()) + tokenMs);
  }
}
