/** A token, and the link on which its user is logged in. */
import type { IncomingHttpHeaders } from 'node:http';
import { digestOf, isToken } from '../../core/replica/users/secrets.js';
import { anonymousIdentity } from '../../core/replica/users/users.js';
import type { Socket } from '../../shared/env/env.js';
import { isLoopback } from '../../shared/protocol/address.js';
import { LOCAL_USER } from '../../shared/protocol/local-admin.js';
import { respRequest } from '../../shared/protocol/resp-client.js';
import { tlsFaultOf } from '../server/extra-ports.js';
import type { NodeRuntime } from '../server/main.js';
import type { Node } from '../server/node.js';
import { hostOf } from '../server/users/journal.js';
import { HttpError, stopping } from './limits.js';
import { Link } from './link.js';
import { isError } from './replies.js';

const wrongToken = (): HttpError =>
  new HttpError(401, "WRONGPASS invalid or revoked token; 'distributed user token NAME' makes one");

/** Returns an error if the socket violates the node's rules for TLS and client certificates. */
function tlsRefusal(node: Node, socket: Socket): HttpError | undefined {
  const fault = tlsFaultOf(node, socket);
  return fault === undefined ? fault : new HttpError(403, `ERR ${socket.encryption ? 'protocol ' : ''}${fault}`);
}

export class Session {
  readonly link: Link;
  readonly #runtime: NodeRuntime;
  readonly #node: Node;
  readonly #socket: Socket;
  readonly #headers: IncomingHttpHeaders;
  /** The authenticated user. Undefined for the `default` user without a login. */
  #login: { readonly user: string; readonly digest: string } | undefined;

  constructor(runtime: NodeRuntime, socket: Socket, headers: IncomingHttpHeaders) {
    this.#runtime = runtime;
    this.#node = runtime.node;
    this.#socket = socket;
    this.#headers = headers;
    this.link = new Link(socket.remote, runtime.env.timers);
  }

  async logIn(takesAnyHost: boolean): Promise<void> {
    const refusal = tlsRefusal(this.#node, this.#socket);
    if (refusal) throw refusal;
    // Requiring this header prevents cross-origin browser requests: they need a preflight, which never succeeds here.
    const token = /^Bearer +(\S+)$/i.exec(this.#headers.authorization ?? '')?.[1];
    if (!token) throw new HttpError(401, "NOAUTH send the header 'Authorization: Bearer TOKEN'");
    this.#node.connections.accept(this.link, true);
    const colon = token.lastIndexOf(':');
    if (colon >= 0) await this.#authenticate(token.slice(0, colon), token.slice(colon + 1));
    this.check();
    // Without a login, check Host against DNS rebinding. TLS needs no check, as the certificate would not match.
    if (this.#login || takesAnyHost || this.#socket.encryption) return;
    if (!isLoopback(hostOf(this.#headers.host?.toLowerCase() ?? '').replace(/^\[(.*)\]$/, '$1')))
      throw new HttpError(403, "NOAUTH use localhost or 127.0.0.1 in the URL, or a user's token");
  }

  async #authenticate(name: string, secret: string): Promise<void> {
    const bytes = Buffer.from(secret, 'latin1');
    const user = Buffer.from(name, 'latin1').toString();
    if (name === LOCAL_USER || !isToken(bytes)) {
      this.#node.denials.addFailedLogin({ remote: this.#socket.remote, identity: anonymousIdentity }, user);
      throw wrongToken();
    }
    this.link.send(respRequest(['AUTH', name, secret]));
    const reply = await this.link.next().catch(() => undefined);
    if (!reply) throw new HttpError(503, 'TRYAGAIN the node ended the log-in; nothing was done');
    if (isError(reply)) throw wrongToken();
    this.#login = { user, digest: digestOf(this.#node.env.secrets, bytes) };
  }

  /** Undefined until the node belongs to a cluster. */
  get clusterId(): Uint8Array | undefined {
    return this.#node.replica.log.bootstrap?.clusterId;
  }

  /** Whether a further request may use this session. */
  serves({ authorization, host }: IncomingHttpHeaders): boolean {
    return !this.link.isClosed && authorization === this.#headers.authorization && host === this.#headers.host;
  }

  /** The error if the token is no longer valid. Checked on each use, as a revocation does not log the link out. */
  get refusal(): HttpError | undefined {
    const user = this.#node.replica.users.find((this.#login ?? anonymousIdentity).user);
    const isValid = user?.isOn && (this.#login ? user.secrets.includes(this.#login.digest) : user.isOpen);
    return isValid ? tlsRefusal(this.#node, this.#socket) : wrongToken();
  }

  /** Throws unless commands may run now. */
  check(): void {
    if (this.#runtime.stopping) throw stopping();
    const { refusal } = this;
    if (refusal) throw refusal;
    if (this.link.isClosed) throw new HttpError(503, 'TRYAGAIN the node closed the connection; nothing was done');
  }
}
