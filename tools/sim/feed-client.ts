/** A client of a simulated cluster that reads the log feed of one node, as `distributed backup follow` does. */

import type { Mark } from '../../src/core/replica/backup/feed.js';
import { FrameDecoder, FrameKind } from '../../src/core/replica/backup/file.js';
import type { Socket } from '../../src/shared/env/env.js';
import { encodeRequest, type Login, type LogRequest } from '../../src/shared/protocol/cluster.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';

export interface FeedClientOptions {
  readonly from?: Omit<LogRequest, 'request'> | undefined;
  readonly login?: Login;
  /** Called for each `Mark` in the feed, with the log entries received since the previous mark. */
  readonly onMark?: (mark: Mark, entries: readonly Uint8Array[]) => void;
  readonly onClose?: () => void;
}

export class FeedClient {
  readonly socket: Socket;
  /** The first line from the node. */
  answer: { readonly cluster?: string; readonly after?: number; readonly error?: string; code?: string } | undefined;
  readonly marks: Mark[] = [];
  /** Why the node has ended the feed. */
  failure: string | undefined;
  isOver = false;
  readonly #options: FeedClientOptions;
  readonly #decoder = new FrameDecoder('the feed');
  #entries: Uint8Array[] = [];
  #line = Buffer.alloc(0);

  constructor(cluster: SimCluster, node: SimNode, options: FeedClientOptions = {}) {
    this.#options = options;
    this.socket = cluster.dial(node);
    const close = (): void => this.close();
    this.socket.on({ data: (bytes) => this.#onData(bytes), end: close, drain: () => {}, close });
    this.socket.write(Buffer.from(encodeRequest({ request: 'log', ...options.from }, options.login)));
  }

  close(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.socket.destroy();
    this.#options.onClose?.();
  }

  #onData(bytes: Uint8Array): void {
    if (this.answer === undefined) {
      this.#line = Buffer.concat([this.#line, bytes]);
      const end = this.#line.indexOf('\n');
      if (end < 0) return;
      this.answer = JSON.parse(this.#line.toString('utf8', 0, end));
      this.#onData(this.#line.subarray(end + 1));
      return;
    }
    for (const { kind, body } of this.#decoder.push(bytes)) {
      if (kind === FrameKind.entry) this.#entries.push(body);
      else if (kind === FrameKind.failure) this.failure = Buffer.from(body).toString();
      else this.#mark(JSON.parse(Buffer.from(body).toString()) as Mark);
    }
  }

  #mark(mark: Mark): void {
    this.marks.push(mark);
    this.#options.onMark?.(mark, this.#entries);
    this.#entries = [];
  }
}
