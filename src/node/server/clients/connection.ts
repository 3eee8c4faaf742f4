/** The state of one client connection (connections.ts). */

import type { Client } from '../../../execution/executor/client.js';
import type { Socket, Timer } from '../../../shared/env/env.js';
import type { Permissions } from '../../../shared/protocol/permissions.js';
import type { Backlog } from './backlog.js';
import type { LargeInputBuffer } from './gathered.js';
import type { PacedSocket } from './paced-socket.js';
import type { UnreadOutput } from './unread.js';

/**
 *     opening    the first bytes have not shown the protocol yet (opening.ts)
 *     securing   a TLS handshake is in progress, and a new connection will take its place; the node may only destroy it
 *     serving    it has a slot in the store (serving.ts)
 *     closing    the node ignores further input, and ends it once the earlier commands are answered (closing.ts)
 *     ended      the node executes nothing more for it; the socket may still be sending
 */
type State = 'opening' | 'securing' | 'serving' | 'closing' | 'ended';

export class Connection {
  state: State = 'opening';
  socket: Socket;
  /** The pacing wrapper, created for the first long output. It then also replaces `socket`. */
  paced: PacedSocket | undefined;
  /** The store's slot; -1 until the first bytes have shown the protocol, and after the connection has closed. */
  slot = -1;
  head: Uint8Array | undefined;
  isSlotHeld = false;
  /** Bytes read since the store began to hold the slot. */
  readAheadBytes = 0;
  clogged = false;
  /** The store's output so far ends within a line. */
  isWithinLine = false;
  /** Input that has not been passed to the store yet, or undefined if there is none. */
  backlog: Backlog | undefined;
  /**
   * The large request and MULTI queue that are still arriving (large-requests.ts), and whether they wait for memory.
   */
  largeRequest: LargeInputBuffer | undefined;
  largeQueue: LargeInputBuffer | undefined;
  awaitsMemory = false;
  /** Tracks unread output. Created when a write is first left queued in the socket. */
  unread: UnreadOutput | undefined;
  /** Total bytes received and sent. */
  inputBytes = 0;
  outputBytes = 0;
  /** Input bytes that arrived in short chunks since the last reply, and that the throttle has not counted yet. */
  uncountedBytes = 0;
  /**
   * The timer that destroys a connection that stays open after the node's FIN, or rejects an idle over-limit
   * connection.
   */
  lingerTimer: Timer | undefined;
  /** The timer that closes the connection if a required login does not happen in time. */
  loginDeadline: Timer | undefined;
  loginDeadlineMs = 0;
  /** Called once, when the client has logged in or turns out to need no login. */
  onLogin: (() => void) | undefined;
  /** The connection arrived when the connection limit was already reached. */
  readonly isOverLimit: boolean;
  /** The client is in the process that embeds this node. */
  readonly isEmbedded: boolean;
  client: Client | undefined;
  /** The client's permissions, as last passed to the store. */
  permissions: Permissions | 'all' | 'none' = 'all';
  /** The permissions changed since the last reply, so the current command may have been checked against old ones. */
  hasNewPermissions = false;
  /** Bytes received before the required login. */
  preLoginBytes = 0;
  /** The value of `Connections.seconds` when input last arrived. */
  lastInputAt = 0;

  constructor(socket: Socket, isOverLimit: boolean, isEmbedded: boolean) {
    this.socket = socket;
    this.isOverLimit = isOverLimit;
    this.isEmbedded = isEmbedded;
  }

  get isEnded(): boolean {
    return this.state === 'ended' || this.state === 'securing';
  }

  get takesInput(): boolean {
    return this.state === 'serving' || this.state === 'opening';
  }
}
