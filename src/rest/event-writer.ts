/**
 * Writes the events of a subscription. node:http keeps some 400 bytes for each unsent write, so only one batch is in
 * flight, and later events are joined into blocks. Their memory is then close to the charged length.
 */
import type { ServerResponse } from 'node:http';

const eventsPerBlock = 256;

export class EventWriter {
  readonly #response: ServerResponse;
  readonly #sent: (bytes: number) => void;
  readonly #blocks: string[] = [];
  readonly #events: string[] = [];
  #unsentBlocks = 0;

  constructor(response: ServerResponse, sent: (bytes: number) => void) {
    this.#response = response;
    this.#sent = sent;
  }

  add(event: string): void {
    if (this.#events.push(event) === eventsPerBlock) this.#closeBlock();
  }

  /** Writes the added events, at once or when the client has taken the earlier ones. */
  flush(): void {
    if (this.#unsentBlocks === 0) this.#write();
  }

  end(): void {
    this.#write();
    this.#response.end();
  }

  #closeBlock(): void {
    if (this.#events.length > 0) this.#blocks.push(this.#events.splice(0).join(''));
  }

  #write(): void {
    this.#closeBlock();
    for (const block of this.#blocks.splice(0)) {
      this.#unsentBlocks++;
      this.#response.write(block, 'latin1', () => {
        this.#unsentBlocks--;
        this.#sent(block.length);
        this.flush();
      });
    }
  }
}
