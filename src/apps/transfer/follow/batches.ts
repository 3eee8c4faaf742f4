/** Cuts Redis' replication stream into batches. A batch never ends inside a command or a transaction. */

import { ReplyDecoder } from '../../../shared/protocol/resp-client.js';
import type { Args } from '../source.js';
import { FatalError } from './errors.js';

/** Batch limits. A much larger batch would exceed the leader's main-thread budget, and be rerun as a long request. */
export const batchCommands = 200;
export const batchBytes = 512 * 1024;

/** A position in the replication stream: its byte offset, and the database selected there. */
export interface StreamPosition {
  readonly offset: number;
  readonly database: number;
}

export interface Batch extends StreamPosition {
  /** The commands up to this position. They assume that database 0 is selected at the start. */
  readonly commands: readonly Args[];
  readonly changesLibraries: boolean;
  /** True if the batch ends with an acknowledgement request, which Redis sends for WAIT and SHUTDOWN. */
  readonly awaitsAck: boolean;
}

/** Commands that change no data. Published messages have already reached Redis' subscribers. */
const ignoredCommands = new Set(['PING', 'REPLCONF', 'PUBLISH', 'SPUBLISH', 'SCRIPT']);

/** A command's size on the wire. It can be computed, because Redis always uses the shortest encoding. */
const encodedLength = (args: Args): number =>
  args.reduce((sum, { length }) => sum + `${length}`.length + length + 5, `${args.length}`.length + 3);

class OpenBatch implements Batch {
  readonly commands: Args[] = [];
  offset: number;
  database: number;
  changesLibraries = false;
  awaitsAck = false;
  isInMulti = false;
  readonly #startOffset: number;
  /** The database that `commands` have selected so far. */
  #selectedDatabase = 0;

  constructor({ offset, database }: StreamPosition) {
    this.offset = this.#startOffset = offset;
    this.database = database;
  }

  get isFull(): boolean {
    return this.commands.length >= batchCommands || this.offset - this.#startOffset >= batchBytes;
  }

  add(args: Args): void {
    this.offset += encodedLength(args);
    const name = args[0]!.toUpperCase();
    this.awaitsAck = name === 'REPLCONF';
    if (name === 'MULTI' || name === 'EXEC') this.isInMulti = name === 'MULTI';
    else if (name === 'SELECT') this.database = Number(args[1]);
    else if (name === 'FUNCTION') this.changesLibraries = true;
    else if (!ignoredCommands.has(name)) {
      if (this.#selectedDatabase !== this.database) this.commands.push(['SELECT', `${this.database}`]);
      this.#selectedDatabase = this.database;
      this.commands.push(args.with(0, name));
    }
  }
}

/**
 * Yields batches of commands as they arrive, up to the offset `untilOffset`. Command names are converted to upper case.
 */
export async function* batchesIn(
  pieces: AsyncIterable<Buffer>,
  from: StreamPosition,
  untilOffset = Infinity,
): AsyncGenerator<Batch> {
  const decoder = new ReplyDecoder();
  let openBatch = new OpenBatch(from);
  if (openBatch.offset >= untilOffset) return;
  for await (const piece of pieces) {
    const decodedCommands = decoder.push(piece.toString('latin1'));
    if (!decodedCommands?.every(Array.isArray))
      throw new FatalError(`Redis sent no command after offset ${openBatch.offset}`);
    for (const args of decodedCommands as string[][]) {
      openBatch.add(args);
      if (
        openBatch.isInMulti ||
        !(openBatch.isFull || openBatch.offset >= untilOffset || args === decodedCommands.at(-1))
      )
        continue;
      const { commands, offset, database, changesLibraries, awaitsAck } = openBatch;
      yield { commands, offset, database, changesLibraries, awaitsAck };
      if (offset >= untilOffset) return;
      openBatch = new OpenBatch(openBatch);
    }
  }
}
