/**
 * One virtual connection (src/shared/protocol/connections/multiplex.ts) as a `Socket`, which the node serves like any
 * other.
 *
 * Short output leaves at the end of the loop iteration. Like the bytes that the system takes from a real socket at
 * once, it does not count as `queued`.
 *
 * Long input is delivered in full blocks, as a real socket would read it, and the client always has credit for one. By
 * such a block the throttle recognizes a long request before the store takes any of it.
 *
 * A throttled connection holds its window in two blocks of the pool `backlogs`. Once full windows could fill a third of
 * the pool, further connections get a narrow one, whose two blocks are less than one read of a real socket. With
 * each request, such a connection asks for a full window that another one does not use.
 *
 * Invariant: the client's credit and the input that is held here are at most a window and a block, plus what the shared
 * socket has lent.
 */

import { Fifo } from '../../../../shared/base/fifo.js';
import type { Socket, SocketHandlers } from '../../../../shared/env/env.js';
import { FrameKind, windowBytes } from '../../../../shared/protocol/connections/multiplex.js';
import { Backlog, blockBytes } from '../backlog.js';
import type { ClientMemory } from '../memory/client-memory.js';

const maxUnqueuedBytes = 16 * 1024;
/** Connections with long output send this much in turn, so long replies delay a short one only by that. */
export const quotaBytes = 64 * 1024;

const fullWindow = { bytes: windowBytes, blockBytes };
const narrowWindow = { bytes: windowBytes / 4, blockBytes: blockBytes / 4 };
/** The credit after a pause. Others wait for this connection's turn to end, so it should need few round trips. */
const turnBytes = 256 * 1024;

/** What a virtual connection needs from its shared socket. */
export interface Carrier {
  readonly socket: Socket;
  readonly memory: ClientMemory;
  /** When the socket last had input. */
  readonly inputAtMs: number;
  /** The credit beyond their windows that the connections may still get. Only memory limits `unpacedBytes`. */
  spareCreditBytes(unpacedBytes: number): number;
  lend(bytes: number): void;
  /** Asks for a call of `takeFrames` and `afterSending`. */
  schedule(connection: VirtualSocket): void;
  /** Asks for a call of `deliverHeldInput`. */
  scheduleInput(connection: VirtualSocket): void;
  /** Called when the node destroys the connection, with its last frames. */
  abort(connection: VirtualSocket, frames: string): void;
}

export class VirtualSocket implements Socket {
  readonly id: number;
  /** The input that the client may still send. */
  #creditBytes = windowBytes;
  /** The input that the client had no credit for when it sent its last frame. */
  waitingBytes = 0;
  /** The connection's first output, if it was written before the socket logged in. */
  outputBeforeLogin = '';
  readonly #carrier: Carrier;
  #window = fullWindow;
  /** Whether any frame was as long as a block of the narrow window. */
  #hasSentLongInput = false;
  #isAdmitted = false;
  /** The change of credit that the client has not been told yet. */
  #unsentCreditBytes = 0;
  /** The input that has arrived before the node serves this connection, as Latin-1 text. */
  #earlyInput = '';
  #handlers: SocketHandlers | undefined;
  #state: 'open' | 'ending' | 'ended' | 'closed' = 'open';
  #isPaused = false;
  #hasPausedSinceCredit = false;
  #heldInput: Backlog | undefined;
  /** Whether the node has taken a block of `#heldInput`, so the throttle has seen the request. */
  #hasDeliveredBlock = false;
  /** The rest of the current frame. */
  #missingBytes = 0;
  /** The output as Latin-1 text: pieces of at most `quotaBytes`, and then `#lastOutput`. */
  readonly #output = new Fifo<string>();
  #lastOutput = '';
  #outputBytes = 0;
  #owesDrain = false;
  /** Whether to send a credit frame even if it adds nothing. */
  #owesProgress = false;

  constructor(carrier: Carrier, id: number) {
    this.#carrier = carrier;
    this.id = id;
  }

  get remote(): string {
    return this.#carrier.socket.remote;
  }

  get encryption(): Socket['encryption'] {
    return this.#carrier.socket.encryption;
  }

  get queued(): number {
    return this.#owesDrain ? this.#outputBytes : 0;
  }

  get hasShortOutput(): boolean {
    return this.#outputBytes <= maxUnqueuedBytes;
  }

  /** The output that the connection's own lease does not cover. */
  get unqueuedBytes(): number {
    return this.#outputBytes - this.queued;
  }

  on(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /** Credit that a narrow window has taken back may have been used already. */
  hasCreditFor(bytes: number): boolean {
    return bytes <= this.#creditBytes + windowBytes - this.#window.bytes;
  }

  /** Chooses the window, once the socket has logged in. The client learns of it before its first reply. */
  admit(): void {
    if (this.#state === 'closed') return;
    this.#isAdmitted = true;
    if (!this.#acquireFullWindow()) this.#setWindow(narrowWindow);
    const input = Buffer.from(this.#earlyInput, 'latin1');
    this.#earlyInput = '';
    if (input.length > 0) this.#deliverOrHold(input);
  }

  #acquireFullWindow(): boolean {
    const { memory, inputAtMs } = this.#carrier;
    const maxCount = memory.pools.backlogs.limitBytes / 3 / (2 * blockBytes);
    return memory.fullWindows.acquire(this, this.#hasSentLongInput, maxCount, inputAtMs);
  }

  narrow(): boolean {
    if (!this.#isBetweenRequests) return false;
    this.#setWindow(narrowWindow);
    if (this.#state === 'open') this.#carrier.schedule(this);
    return true;
  }

  /** Held input keeps the size of its blocks, so the window changes only then. */
  get #isBetweenRequests(): boolean {
    return !this.#isPaused && !this.#heldInput && this.#missingBytes + this.waitingBytes === 0;
  }

  /** The credit changes as much as the window, so what the shared socket has lent stays the same. */
  #setWindow(window: typeof fullWindow): void {
    const addedBytes = window.bytes - this.#window.bytes;
    this.#window = window;
    this.#creditBytes += addedBytes;
    this.#unsentCreditBytes += addedBytes;
  }

  /** Takes borrowed input for which the client had credit. Its frame has `missingBytes` more. */
  receive(bytes: Uint8Array, missingBytes: number): void {
    if (this.#state === 'closed') return;
    this.#setCredit(this.#creditBytes - bytes.length);
    this.#missingBytes = missingBytes;
    if (this.#handlers) this.#deliverOrHold(bytes);
    else this.#earlyInput += Buffer.from(bytes).toString('latin1');
    const isLong = bytes.length + missingBytes >= narrowWindow.blockBytes;
    this.#hasSentLongInput ||= isLong;
    if (this.#window === narrowWindow) {
      if (this.#state === 'open' && this.#isBetweenRequests && this.#acquireFullWindow()) this.#setWindow(fullWindow);
    } else if (isLong) this.#carrier.memory.fullWindows.markUsed(this, this.#carrier.inputAtMs);
  }

  #deliverOrHold(bytes: Uint8Array): void {
    const beginsBlock = this.#missingBytes > 0 && bytes.length + this.#missingBytes >= this.#window.blockBytes;
    if (this.#isPaused || this.#heldInput || beginsBlock) {
      this.#heldInput ??= new Backlog(this.#carrier.memory, this.#window.blockBytes);
      this.#heldInput.push(bytes);
      while (this.#hasBlock) this.deliverHeldInput();
    } else this.#handlers!.data(bytes);
    this.#readOn();
  }

  get #hasBlock(): boolean {
    const held = this.#heldInput;
    return !this.#isPaused && held !== undefined && held.bytes > (this.#missingBytes > 0 ? held.blockBytes : 0);
  }

  pause(): void {
    this.#isPaused = true;
    this.#hasPausedSinceCredit = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#readOn();
  }

  reportProgress(): void {
    if (this.#state !== 'open') return;
    this.#owesProgress = true;
    this.#carrier.schedule(this);
  }

  #readOn(): void {
    if (this.#hasBlock) this.#carrier.scheduleInput(this);
    else if (this.#needsCredit) this.#carrier.schedule(this);
  }

  /** Credit is also renewed within a long frame, or the link would be idle for a round trip after each. */
  get #needsCredit(): boolean {
    if (this.#state !== 'open' || this.#isPaused) return false;
    if (this.#heldInput && (!this.#hasDeliveredBlock || this.#hasBlock)) return false;
    return this.#creditBytes < Math.max(this.#window.blockBytes, this.#missingBytes + this.waitingBytes);
  }

  #setCredit(bytes: number): void {
    const lentBytes = Math.max(bytes, this.#window.bytes) - Math.max(this.#creditBytes, this.#window.bytes);
    if (lentBytes !== 0) this.#carrier.lend(lentBytes);
    this.#creditBytes = bytes;
  }

  /** The client may keep its credit for ever, so only input that already waits gets more than the window. */
  #renewCredit(): void {
    const ownBytes = Math.max(this.#creditBytes, this.#window.bytes);
    const unpacedBytes = (this.#hasPausedSinceCredit ? turnBytes : windowBytes) - ownBytes;
    const maxBytes = ownBytes + this.#carrier.spareCreditBytes(unpacedBytes);
    this.#hasPausedSinceCredit = false;
    const bytes = Math.min(Math.max(this.#missingBytes + this.waitingBytes, this.#window.bytes), maxBytes);
    this.#unsentCreditBytes += bytes - this.#creditBytes;
    this.#setCredit(bytes);
  }

  #takeCreditFrame(): string {
    if (this.#needsCredit) this.#renewCredit();
    const bytes = this.#unsentCreditBytes;
    if (bytes === 0 && !this.#owesProgress) return '';
    this.#unsentCreditBytes = 0;
    this.#owesProgress = false;
    return `${this.id}${FrameKind.credit}${bytes}\n`;
  }

  write(bytes: Uint8Array): void {
    this.writeCopy(bytes, 0, bytes.length);
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let at = start; at < end; at += quotaBytes)
      this.#addOutput(buffer.toString('latin1', at, Math.min(at + quotaBytes, end)));
  }

  writeLatin1(text: string): void {
    for (let at = 0; at < text.length; at += quotaBytes) this.#addOutput(text.slice(at, at + quotaBytes));
  }

  #addOutput(text: string): void {
    if (this.#state !== 'open') return;
    if (!this.#isAdmitted) this.outputBeforeLogin ||= text;
    if (this.#lastOutput.length + text.length <= quotaBytes) this.#lastOutput += text;
    else {
      this.#output.push(this.#lastOutput);
      this.#lastOutput = text;
    }
    this.#outputBytes += text.length;
    this.#owesDrain ||= this.#outputBytes > maxUnqueuedBytes || this.#carrier.socket.queued > 0;
    this.#carrier.schedule(this);
  }

  /** Returns the frames of one quota of output. */
  takeFrames(): string {
    const text = this.#output.first ?? this.#lastOutput;
    if (this.#output.shift() === undefined) this.#lastOutput = '';
    this.#outputBytes -= text.length;
    const frames = this.#takeCreditFrame() + replyFrames(this.id, text);
    if (this.#state !== 'ending' || this.#outputBytes > 0) return frames;
    this.#state = 'ended';
    return frames + closedFrame(this.id);
  }

  /** Calls the handlers, which may write again. */
  afterSending(): void {
    if (this.#outputBytes > 0) this.#carrier.schedule(this);
    else if (this.#owesDrain) {
      this.#owesDrain = false;
      this.#handlers!.drain();
    }
  }

  /** Delivers one block of the held input. */
  deliverHeldInput(): void {
    if (!this.#hasBlock) return;
    const heldInput = this.#heldInput!;
    const block = heldInput.shift();
    this.#hasDeliveredBlock = heldInput.bytes > 0;
    if (heldInput.bytes === 0) this.#heldInput = undefined;
    this.#handlers!.data(block);
    this.#readOn();
  }

  /** As with TCP, the connection stays until the client has closed it too. */
  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#carrier.schedule(this);
  }

  destroy(): void {
    if (this.#state !== 'closed') this.#carrier.abort(this, this.#state === 'ended' ? '' : closedFrame(this.id));
  }

  /** Frees all buffers. Returns the function that tells the node, which must not run within a call of the node. */
  close(): () => void {
    this.#state = 'closed';
    this.#setCredit(0);
    this.#carrier.memory.fullWindows.release(this);
    this.#heldInput?.clear();
    this.#heldInput = undefined;
    this.#output.clear();
    this.#lastOutput = '';
    this.#outputBytes = 0;
    this.#owesDrain = false;
    return () => this.#handlers?.close();
  }
}

const closedFrame = (id: number): string => `${id}${FrameKind.closed}\n`;

function replyFrames(id: number, text: string): string {
  let frames = '';
  let start = 0;
  for (let end = text.indexOf('\n') + 1; end > 0; end = text.indexOf('\n', start) + 1) {
    frames += id + FrameKind.reply + text.slice(start, end);
    start = end;
  }
  return start === text.length ? frames : `${frames}${id}${FrameKind.part}${text.slice(start)}\n`;
}
