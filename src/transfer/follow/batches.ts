/** Cuts Redis' replication stream into batches. A batch never ends inside a command or a transaction. */

import { ReplyDecoder } from '../replies.js';
import type { Args } from '../source.js';
import { Stop } from './errors.js';

/** A batch that is much larger overruns the budget of the leader's thread, and runs again as a long request. */
export const batchCommands = 200;
export const batchBytes = 512 * 1024;

/** A position in the replication stream: its byte offset, and the database selected there. */
export interface Place {
  readonly offset: number;
  readonly database: number;
}

export interface Batch extends Place {
  /** The commands up to this position. They assume that database 0 is selected at the start. */
  readonly commands: readonly Args[];
  readonly changesLibraries: boolean;
  /** True if the batch ends with an acknowledgement request, which Redis sends for WAIT and SHUTDOWN. */
  readonly awaitsAck: boolean;
}

/** Commands that change no data. Published messages have already reached Redis' subscribers. */
const ignored = new Set(['PING', 'REPLCONF', 'PUBLISH', 'SPUBLISH', 'SCRIPT']);

/** A command's size on the wire. It can be computed, because Redis always uses the shortest encoding. */
const encodedLength = (args: Args): number =>
  args.reduce((sum, { length }) => sum + `${length}`.length + length + 5, `${args.length}`.length + 3);

/** Yields what has arrived without waiting for more. Ends at the offset `until`. Names are in upper case. */
export async function* batchesIn(pieces: AsyncIterable<Buffer>, from: Place, until = Infinity): AsyncGenerator<Batch> {
  const decoder = new ReplyDecoder();
  let { offset, database } = from;
  let [start, selected, changesLibraries, isInMulti] = [offset, 0, false, false];
  let commands: Args[] = [];
  if (offset >= until) return;
  for await (const piece of pieces) {
    const decoded = decoder.push(piece.toString('latin1'));
    if (!decoded?.every(Array.isArray)) throw new Stop(`Redis sent no command after offset ${offset}`);
    for (const args of decoded as string[][]) {
      offset += encodedLength(args);
      const name = args[0]!.toUpperCase();
      if (name === 'MULTI' || name === 'EXEC') isInMulti = name === 'MULTI';
      else if (name === 'SELECT') database = Number(args[1]);
      else if (name === 'FUNCTION') changesLibraries = true;
      else if (!ignored.has(name)) {
        if (selected !== database) commands.push(['SELECT', `${database}`]);
        selected = database;
        commands.push(args.with(0, name));
      }
      const isFull = commands.length >= batchCommands || offset - start >= batchBytes || offset >= until;
      if (isInMulti || !(isFull || args === decoded.at(-1))) continue;
      yield { commands, offset, database, changesLibraries, awaitsAck: name === 'REPLCONF' };
      if (offset >= until) return;
      [commands, start, selected, changesLibraries] = [[], offset, 0, false];
    }
  }
}
