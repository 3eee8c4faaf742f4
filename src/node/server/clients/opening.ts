/** A connection in the states `opening` and `securing`: its first bytes show the protocol. */

import type { Protocol, Store } from '../../../core/store/store.js';
import type { Client } from '../../../execution/executor/client.js';
import { newClient } from '../../../execution/executor/client.js';
import type { Socket } from '../../../shared/env/env.js';
import { MULTIPLEX_LINE } from '../../../shared/protocol/connections/multiplex.js';
import { hasSingleQuotes, sniff } from '../../../shared/protocol/connections/sniff.js';
import { respOnlyKernel } from '../../../shared/protocol/resp.js';
import { identityOf } from '../users/gate.js';
import { hostOf } from '../users/journal.js';
import type { Access } from './access.js';
import type { Closing } from './closing.js';
import type { Connection } from './connection.js';
import type { ConnectionLimiter } from './connection-limiter.js';
import { faultOfConnection, faultOfHello } from './encryption.js';
import type { ConnectionHost } from './host.js';
import type { Input } from './input.js';
import type { ClientMemory } from './memory/client-memory.js';
import { SharedSocket } from './multiplex/shared-socket.js';
import type { Serving } from './serving.js';

interface Dependencies extends ConnectionHost {
  readonly connections: {
    readonly access: Access;
    readonly all: Set<Connection>;
    readonly byClient: Map<Client, Connection>;
    readonly bySlot: (Connection | undefined)[];
    readonly closing: Closing;
    readonly countedConnections: number;
    readonly input: Input;
    readonly limiter: ConnectionLimiter;
    readonly memory: ClientMemory;
    readonly serving: Serving;
    readonly totals: { clients: number };
    accept(socket: Socket, isEmbedded?: boolean): Connection | undefined;
    release(connection: Connection): boolean;
  };
}

const busyReply = 'ERR busy this node serves as many connections as it can; try another';
const respBusyReply = '-ERR max number of clients reached\r';
const inlineReply =
  '-ERR protocol single quotes do not group words, so nothing was done; use double quotes, ' +
  `or send inline commands with: (printf '*0\\r\\n'; cat FILE) | redis-cli --pipe\r`;
/** How much of a connection's first input is searched for single quotes. */
const searchedBytes = 65_536;

export class Opening {
  readonly #node: Dependencies;
  readonly #store: Store;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#store = node.replica.store;
  }

  receive(connection: Connection, bytes: Uint8Array): void {
    if (connection.isEnded) return;
    const head = Buffer.concat(connection.head ? [connection.head, bytes] : [bytes]);
    const sniffResult = sniff(head);
    connection.head = undefined;
    switch (sniffResult.kind) {
      case 'more':
        connection.head = head;
        return;
      case 'tls':
        this.#encrypt(connection, head);
        return;
      // A peer's certificate is checked later, by `Links`.
      case 'peer':
        this.#node.connections.release(connection);
        this.#node.replica.links.accept(connection.socket, head);
        return;
      case 'reject':
        this.#node.journal.logWrongProtocol(hostOf(connection.socket.remote), sniffResult.reply);
        this.#node.connections.closing.refuse(connection, sniffResult.response);
        return;
    }
    const fault = faultOfConnection(this.#node, connection);
    if (fault !== undefined) this.#node.journal.logTlsRefusal(hostOf(connection.socket.remote), fault);
    if (sniffResult.kind === 'resp') this.#beginResp(connection, head, fault);
    else if (fault !== undefined) this.#node.connections.closing.refuse(connection, fault);
    else if (sniffResult.kind === 'cluster') this.#clusterRequest(connection, sniffResult.line);
    else if (sniffResult.kind === 'multiplex' && !connection.isOverLimit) this.#multiplex(connection, head);
    else this.#beginLines(connection, head);
  }

  /**
   * The parser refuses each line with single quotes. But `redis-cli --pipe` can show an error only if it is the first
   * reply and in RESP, so single quotes in the first input end the connection with such a one.
   */
  #beginLines(connection: Connection, head: Buffer): void {
    if (hasSingleQuotes(head.toString('latin1', 0, searchedBytes)))
      this.#node.connections.closing.refuse(connection, inlineReply);
    else this.begin(connection, head, 'line');
  }

  /** Replaces a connection by the virtual ones on its socket. */
  #multiplex(connection: Connection, head: Uint8Array): void {
    const { connections, env, replica } = this.#node;
    const accept = (socket: Socket, onLogin?: () => void): void => {
      const virtual = connections.accept(socket, connection.isEmbedded);
      if (!virtual) return;
      virtual.onLogin = onLogin;
      if (onLogin) connections.access.inheritLoginDeadline(virtual, connection);
      // The rules may have changed since the socket was opened.
      const fault = faultOfConnection(this.#node, virtual);
      if (fault === undefined) this.begin(virtual, new Uint8Array(0), 'line');
      else connections.closing.refuse(virtual, fault);
    };
    const fail = (error: Error): void => replica.fail(error);
    connections.release(connection);
    const shared = new SharedSocket(
      { memory: connections.memory, timers: env.timers, now: () => replica.now(), fail, accept },
      connection.socket,
    );
    shared.start(head.subarray(MULTIPLEX_LINE.length));
  }

  #beginResp(connection: Connection, head: Uint8Array, fault: string | undefined): void {
    if (fault !== undefined) this.#node.connections.closing.refuse(connection, `-${fault}\r`);
    else if (this.#store.kind === 'js') this.#node.connections.closing.refuse(connection, `${respOnlyKernel}\r`);
    else this.begin(connection, head, 'resp');
  }

  /** Starts the TLS handshake. The plain connection counts towards the limit until the encrypted one replaces it. */
  #encrypt(connection: Connection, head: Uint8Array): void {
    const { socket } = connection;
    const { tls } = this.#node.env.network;
    const { log } = this.#node.options;
    const fault = faultOfHello(socket, tls);
    if (fault !== undefined) {
      this.#node.journal.logTlsRefusal(hostOf(socket.remote), fault);
      this.#node.connections.closing.refuse(connection, fault);
      return;
    }
    connection.lingerTimer?.cancel();
    connection.loginDeadline?.cancel();
    connection.state = 'securing';
    const onSecured = (encryptedSocket: Socket): void => {
      if (this.#node.connections.all.delete(connection)) this.#node.connections.accept(encryptedSocket);
      else encryptedSocket.destroy();
    };
    const onHandshakeFailed = (why: string): void => {
      if (this.#node.connections.all.delete(connection))
        log('debug', `no connection with ${socket.remote}: ${why}`, {
          event: 'client.handshake-failed',
          remote: socket.remote,
        });
    };
    tls!.accept(socket, head, onSecured, onHandshakeFailed);
  }

  begin(connection: Connection, head: Uint8Array, protocol: Protocol): void {
    connection.head = undefined;
    const isRefused =
      connection.isOverLimit &&
      this.#node.connections.countedConnections > this.#node.connections.limiter.maxConnections;
    if (!isRefused) connection.slot = this.#store.open(protocol);
    if (connection.slot < 0) {
      this.turnAway(connection, protocol === 'resp' ? respBusyReply : busyReply);
      return;
    }
    const { env } = this.#node;
    const { users } = this.#node.replica;
    const { socket } = connection;
    const identity = identityOf(socket, users);
    const client = newClient(
      ++this.#node.connections.totals.clients,
      socket.remote,
      env.clock.monotonic(),
      protocol,
      identity,
    );
    connection.client = client;
    connection.state = 'serving';
    // Resolve the owner lazily: a lagging node may not have known the certificate's user when the client connected.
    const owner = () => users.sessionOwner(client.identity.isProved ? client.identity : identityOf(socket, users));
    this.#store.identify(connection.slot, owner, () => client.identity.user);
    this.#node.connections.byClient.set(client, connection);
    connection.lingerTimer?.cancel();
    this.#node.connections.bySlot[connection.slot] = connection;
    this.#node.connections.access.authorize(connection);
    if (connection.isEnded) return;
    if (this.#node.connections.input.isHolding) connection.socket.pause();
    this.#node.connections.serving.receive(connection, head);
  }

  /** Serves a request of the cluster exchange. Ignores further input on the connection. */
  #clusterRequest(connection: Connection, line: string): void {
    connection.state = 'ended';
    connection.lingerTimer?.cancel();
    connection.socket.pause();
    const reply = (answer: string): void => {
      if (!this.#node.connections.all.has(connection)) return;
      connection.socket.write(Buffer.from(`${answer}\n`, 'utf8'));
      this.#node.connections.closing.sendFin(connection);
    };
    this.#node.answerClient(line, connection.socket, reply, () => this.#node.connections.release(connection));
  }

  turnAway(connection: Connection, reply = busyReply): void {
    this.#node.connections.limiter.turnAway();
    this.#node.connections.closing.refuse(connection, reply);
  }
}
