/** Keeps the permissions of a connection current, and limits the time for its login. */

import type { Store } from '../../../core/store/store.js';
import { keepsSubscriptions } from '../../../execution/executor/client.js';
import { identityOf } from '../users/gate.js';
import { loginTimeoutMs } from '../users/logins.js';
import type { Closing } from './closing.js';
import type { Connection } from './connection.js';
import { faultOfConnection } from './encryption.js';
import type { ConnectionHost } from './host.js';

interface Dependencies extends ConnectionHost {
  readonly connections: {
    readonly closing: Closing;
  };
}

const jsStoreUnsupported =
  'ERR unsupported this node runs with --store js, which knows no users; ask a node without that option';

export class Access {
  readonly #node: Dependencies;
  readonly #store: Store;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#store = node.replica.store;
  }

  /** Passes the client's current permissions to the store. Ends the connection if its user may no longer log in. */
  authorize(connection: Connection): void {
    const { client, slot } = connection;
    if (connection.isEnded) return;
    const { users } = this.#node.replica;
    const permissions = users.permissionsOf(client?.identity ?? identityOf(connection.socket, users));
    this.#awaitLogin(
      connection,
      permissions === 'none' || (!client && faultOfConnection(this.#node, connection) !== undefined),
    );
    if (client && permissions !== 'none') {
      connection.onLogin?.();
      connection.onLogin = undefined;
    }
    if (!client || permissions === connection.permissions) return;
    const { isProved } = client.identity;
    const mustDisconnect = isProved ? permissions === 'none' : faultOfConnection(this.#node, connection) !== undefined;
    if (mustDisconnect || !keepsSubscriptions(client, permissions)) {
      this.#node.connections.closing.end(connection);
      return;
    }
    if (permissions !== 'all' && this.#store.kind === 'js') {
      this.#node.connections.closing.refuse(connection, jsStoreUnsupported);
      return;
    }
    connection.permissions = permissions;
    connection.hasNewPermissions = true;
    if (client.isTracking) this.#node.tracking.invalidateAll(client);
    this.#store.allow(slot, permissions);
    connection.preLoginBytes = 0;
  }

  /** Starts or cancels the login timeout. It runs from the connection's start, whether or not the client sends. */
  #awaitLogin(connection: Connection, isNeeded: boolean): void {
    if (!isNeeded) {
      connection.loginDeadline?.cancel();
      connection.loginDeadline = undefined;
      return;
    }
    if (!connection.loginDeadline) this.#setLoginDeadline(connection, loginTimeoutMs);
  }

  /** Makes a connection inherit the login deadline of the connection that it replaces. */
  inheritLoginDeadline(connection: Connection, replaced: Connection): void {
    if (connection.loginDeadline && replaced.loginDeadline)
      this.#setLoginDeadline(connection, Math.max(0, replaced.loginDeadlineMs - this.#node.replica.now()));
  }

  #setLoginDeadline(connection: Connection, timeoutMs: number): void {
    connection.loginDeadline?.cancel();
    connection.loginDeadlineMs = this.#node.replica.now() + timeoutMs;
    connection.loginDeadline = this.#node.env.timers.after(timeoutMs, () => {
      if (!connection.isEnded) this.#node.connections.closing.end(connection);
      // The throttle releases the connection's memory in the next loop iteration.
      this.#node.replica.wake();
    });
  }
}
