/**
 * The client's end of a shared socket (src/shared/protocol/connections/multiplex.ts). What its connections send in one
 * iteration of the event loop leaves in one write.
 */
import { Fifo } from '../../shared/base/fifo.js';
import { FrameKind, maxVirtualConnections, windowBytes } from '../../shared/protocol/connections/multiplex.js';
import type { Address } from '../address.js';
import { maxReplyBytes } from '../connection.js';
import type { Platform, Wire } from './platform.js';

/** A socket that has owed a reply for this long gets no new connection. */
const maxSilenceMs = 500;
const zero = 48;
const replyKind = FrameKind.reply.charCodeAt(0);
const partKind = FrameKind.part.charCodeAt(0);
const creditKind = FrameKind.credit.charCodeAt(0);

export class SharedWire {
  readonly wire: Wire;
  isClosed = false;
  isRetired = false;
  /** When the last part of any long reply arrived. */
  partHeardMs = Number.NEGATIVE_INFINITY;
  readonly #platform: Platform;
  readonly #connections = new Set<VirtualWire>();
  /** A connection gets its id with its first frame, because the node opens ids in order. */
  readonly #byId = new Map<number, VirtualWire>();
  #lastId = 0;
  /** When the oldest input was sent that nothing has followed. */
  #silentSinceMs = Number.POSITIVE_INFINITY;
  /** The heads and inputs of the next write. */
  #frames: (string | Uint8Array)[] = [];
  #frameBytes = 0;

  constructor(wire: Wire, platform: Platform) {
    this.wire = wire;
    this.#platform = platform;
    wire.on({ reply: (line) => this.#onFrame(line), closed: (reason) => this.#onClosed(reason) });
  }

  /** A silent socket takes none, so that a probe (watchdog.ts) can tell a dead socket from a dead node. */
  get takesConnections(): boolean {
    const isSilent = this.#platform.now() - this.#silentSinceMs >= maxSilenceMs;
    return !this.isClosed && !this.isRetired && !isSilent && this.#connections.size < maxVirtualConnections;
  }

  open(): Wire {
    const connection = new VirtualWire(this);
    this.#connections.add(connection);
    return connection;
  }

  send(connection: VirtualWire, input: Uint8Array, moreBytes: number): void {
    if (connection.id === 0) {
      connection.id = ++this.#lastId;
      this.#byId.set(connection.id, connection);
    }
    if (this.#silentSinceMs === Number.POSITIVE_INFINITY) this.#silentSinceMs = this.#platform.now();
    this.#add(`${connection.id} ${input.length}${moreBytes > 0 ? ` ${moreBytes}` : ''}\n`);
    this.#add(input);
  }

  remove(connection: VirtualWire): void {
    this.#connections.delete(connection);
    if (this.#byId.delete(connection.id)) this.#add(`${connection.id} 0\n`);
    if (this.#connections.size > 0 || this.isClosed) return;
    this.#flush();
    this.isClosed = true;
    this.wire.close();
  }

  #add(part: string | Uint8Array): void {
    if (this.isClosed) return;
    if (this.#frames.push(part) === 1) this.#platform.afterInput(this.#flush);
    this.#frameBytes += part.length;
  }

  readonly #flush = (): void => {
    if (this.#frameBytes === 0 || this.isClosed) return;
    const packet = Buffer.allocUnsafe(this.#frameBytes);
    let at = 0;
    for (const part of this.#frames) {
      if (typeof part !== 'string') packet.set(part, at);
      else for (let i = 0; i < part.length; i++) packet[at + i] = part.charCodeAt(i);
      at += part.length;
    }
    this.#frames = [];
    this.#frameBytes = 0;
    this.wire.send(packet);
  };

  #onFrame(frame: Buffer): void {
    this.#silentSinceMs = Number.POSITIVE_INFINITY;
    let id = 0;
    let at = 0;
    for (; frame[at]! >= zero && frame[at]! < zero + 10; at++) id = 10 * id + frame[at]! - zero;
    if (at > 0) this.#byId.get(id)?.onFrame(frame[at], frame.subarray(at + 1));
    else this.#onClosed(frame.toString('utf8', 0, 200));
  }

  #onClosed(reason: string): void {
    this.isClosed = true;
    this.wire.close();
    for (const connection of this.#connections) connection.onClosed(reason);
  }
}

class VirtualWire implements Wire {
  /** 0 until the first frame. */
  id = 0;
  readonly address: Address;
  /** The node has agreed to share the socket. */
  readonly takesLogin = true;
  #heardMs: number;
  readonly #shared: SharedWire;
  #handlers: Parameters<Wire['on']>[0] | undefined;
  #creditBytes = windowBytes;
  /** The input that waits for credit. `#sentBytes` of its first element have left. */
  readonly #unsent = new Fifo<Uint8Array>();
  #sentBytes = 0;
  #unsentBytes = 0;
  #replyParts: Buffer[] = [];
  #replyBytes = 0;
  #isClosed = false;

  constructor(shared: SharedWire) {
    this.#shared = shared;
    this.address = shared.wire.address;
    this.#heardMs = shared.wire.heardMs;
  }

  /** A connection is not silent while its reply may be waiting behind the long ones of others. */
  get heardMs(): number {
    return Math.max(this.#heardMs, this.#shared.partHeardMs);
  }

  on(handlers: Parameters<Wire['on']>[0]): void {
    this.#handlers = handlers;
    // The socket may have closed while the promise of `open` was being resolved.
    if (this.#isClosed) void Promise.resolve().then(() => this.onClosed('the server closed the connection'));
  }

  send(lines: Uint8Array): void {
    if (lines.length === 0 || this.#isClosed) return;
    this.#unsent.push(lines);
    this.#unsentBytes += lines.length;
    this.#sendWithinCredit();
  }

  #sendWithinCredit(): void {
    while (this.#unsentBytes > 0 && this.#creditBytes > 0) {
      const lines = this.#unsent.first!;
      const isWhole = this.#sentBytes === 0 && lines.length <= this.#creditBytes;
      const input = isWhole ? lines : lines.subarray(this.#sentBytes, this.#sentBytes + this.#creditBytes);
      this.#sentBytes = (this.#sentBytes + input.length) % lines.length;
      if (this.#sentBytes === 0) this.#unsent.shift();
      this.#creditBytes -= input.length;
      this.#unsentBytes -= input.length;
      this.#shared.send(this, input, this.#unsentBytes);
    }
  }

  onFrame(kind: number | undefined, bytes: Buffer): void {
    this.#heardMs = this.#shared.wire.heardMs;
    if (kind === replyKind) this.#handlers?.reply(this.#replyBytes === 0 ? bytes : this.#joinReply(bytes));
    else if (kind === partKind) {
      this.#shared.partHeardMs = this.#heardMs;
      this.#replyParts.push(bytes);
      this.#replyBytes += bytes.length;
      if (this.#replyBytes > maxReplyBytes) this.onClosed(`a reply of more than ${maxReplyBytes} bytes`);
    } else if (kind === creditKind) {
      this.#creditBytes += Number(bytes.toString());
      this.#sendWithinCredit();
    } else this.onClosed('the server closed the connection');
  }

  #joinReply(lastPart: Buffer): Buffer {
    const reply = Buffer.concat([...this.#replyParts, lastPart]);
    this.#replyParts = [];
    this.#replyBytes = 0;
    return reply;
  }

  onClosed(reason: string): void {
    const handlers = this.#handlers;
    this.close();
    handlers?.closed(reason);
  }

  retireSocket(): void {
    this.#shared.isRetired = true;
  }

  close(): void {
    this.#handlers = undefined;
    this.#isClosed = true;
    this.#shared.remove(this);
  }
}
