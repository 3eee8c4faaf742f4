/**
 * The saving side of a backup: turns the bytes that a node sends (backups.ts) into one state.
 *
 * The client sends `@cluster {"request":"backup"}`. The node answers with one line, as for every request of the cluster
 * exchange. After `{"done":true}` the frames of file.ts follow:
 *
 *     alive*  header  records*  end
 *
 * Here `records` are parts of a snapshot's content that may end inside an entry.
 * `failure` may replace any frame, and says why the node gives up. A client that has stored the backup
 * durably sends `SAVED`. With `"databases":true`, the answer promises a state whose keys are mapped to databases.
 */

import { NodeError } from '../../config/options.js';
import { wholeEntries } from '../../store/snapshot.js';
import { type Backup, type Frame, FrameDecoder, FrameKind } from './file.js';
import { withStateCheck } from './records.js';

export const SAVED = 'saved\n';

type Bytes = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

/** Reads a backup file from a stream. Errors, including those while iterating the chunks, are NodeErrors. */
export async function decodeBackup(bytes: Bytes, name: string): Promise<Backup> {
  const decoder = new FrameDecoder(name);
  async function* allFrames(): AsyncGenerator<Frame, undefined> {
    for await (const piece of bytes) yield* decoder.push(piece);
    decoder.end();
  }
  const frames = allFrames();
  const header = decoder.header((await frames.next()).value!);
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const { kind, body } of frames) {
      if (kind === FrameKind.records) yield body;
      else if (kind !== FrameKind.end) throw decoder.damagedError(`it has a part of the unknown kind ${kind}`);
    }
  }
  return withStateCheck({ header, chunks: chunks() }, name);
}

/** Reads what `node` sends after its answer, up to the end frame. Errors, also from the chunks, are NodeErrors. */
export async function receiveBackup(bytes: Bytes, node: string): Promise<Backup> {
  const name = `the backup from ${node}`;
  const decoder = new FrameDecoder(name);
  const frames = framesFrom(bytes, decoder, node);
  const header = decoder.header((await frames.next()).value ?? { kind: FrameKind.end, body: Buffer.of() });
  return withStateCheck({ header, chunks: bodies(frames) }, name);
}

/** Yields the frames before the end frame, without keep-alives, and with `records` split at entry boundaries. */
async function* framesFrom(bytes: Bytes, decoder: FrameDecoder, node: string): AsyncGenerator<Frame, undefined> {
  const transferError = (why: string) => new NodeError(`${node} did not send the whole backup: ${why}; run this again`);
  let partialEntry: Uint8Array = new Uint8Array(0);
  for await (const piece of bytes) {
    for (const { kind, body } of decoder.push(piece)) {
      if (kind === FrameKind.end) return;
      if (kind === FrameKind.failure) throw transferError(Buffer.from(body).toString());
      if (kind === FrameKind.records) {
        const joinedBytes = new Uint8Array(partialEntry.length + body.length);
        joinedBytes.set(partialEntry);
        joinedBytes.set(body, partialEntry.length);
        partialEntry = joinedBytes.subarray(wholeEntries(joinedBytes, joinedBytes.length));
        if (partialEntry.length < joinedBytes.length)
          yield { kind, body: joinedBytes.subarray(0, joinedBytes.length - partialEntry.length) };
      } else if (kind !== FrameKind.alive) yield { kind, body };
    }
  }
  throw transferError('the connection has ended');
}

async function* bodies(frames: AsyncIterable<Frame>): AsyncGenerator<Uint8Array> {
  for await (const { body } of frames) yield body;
}
