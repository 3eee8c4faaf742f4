/** A connection as `Connections` keeps it (connections.ts). */

import type { Socket, Timer } from '../../env/env.js';
import type { Client } from '../../executor/client.js';
import type { Permissions } from '../../protocol/permissions.js';
import type { Backlog } from './backlog.js';
import type { Gathered } from './gathered.js';
import type { PacedSocket } from './paced-socket.js';

export interface Connection {
  socket: Socket;
  /** The same as `socket`, once the connection has had long output. */
  paced: PacedSocket | undefined;
  /** The store's slot; -1 until the first bytes have shown the protocol, and after the connection has closed. */
  slot: number;
  head: Uint8Array | undefined;
  held: boolean;
  /** Bytes read since the store began to hold the slot. */
  ahead: number;
  clogged: boolean;
  /** Input that the store has not got yet. Never empty. */
  backlog: Backlog | undefined;
  /** Large input that is not complete (intake.ts), and whether it has to wait for memory. */
  largeRequest: Gathered | undefined;
  largeQueue: Gathered | undefined;
  awaitsMemory: boolean;
  /** Bytes of unsent output at the last count. */
  waiting: number;
  /** When the client last took some of that output, or when it began to wait; undefined: not known yet. */
  takenMs: number | undefined;
  /** The node ignores further input, and ends the connection once the earlier commands are answered. */
  isClosing: boolean;
  ended: boolean;
  /** The TLS handshake is under way. The node may only destroy the socket. */
  isSecuring: boolean;
  /** Closes a client that does not close after FIN, and a connection beyond the bound that sends nothing. */
  linger: Timer | undefined;
  /** Closes a client that has to log in and does not. */
  loginDeadline: Timer | undefined;
  /** The connection came when the bound was already reached. */
  readonly excess: boolean;
  /** The client is in the program around this node. */
  readonly isEmbedded: boolean;
  client: Client | undefined;
  /** The client's permissions, as the store last got them. */
  permissions: Permissions | 'all' | 'none';
  /** They have changed since the node's last reply, so the command under way may have passed by the old ones. */
  hasNewPermissions: boolean;
  /** Bytes from a client that has to log in first. */
  unknownBytes: number;
  /** When its last input came, in the seconds that `Connections` counts. */
  heardAt: number;
}

/** `excess`: the bound on connections was already reached. */
export function newConnection(socket: Socket, excess: boolean, isEmbedded = false): Connection {
  return {
    socket,
    paced: undefined,
    slot: -1,
    head: undefined,
    held: false,
    ahead: 0,
    clogged: false,
    backlog: undefined,
    largeRequest: undefined,
    largeQueue: undefined,
    awaitsMemory: false,
    waiting: 0,
    takenMs: undefined,
    isClosing: false,
    ended: false,
    isSecuring: false,
    linger: undefined,
    loginDeadline: undefined,
    excess,
    isEmbedded,
    client: undefined,
    permissions: 'all',
    hasNewPermissions: false,
    unknownBytes: 0,
    heardAt: 0,
  };
}
