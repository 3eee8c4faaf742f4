/** The client of a node's log feed (src/core/replica/backup/feed.ts). */
import type { Address } from '../../client/address.js';
import { storedLine } from '../../core/replica/backup/feed.js';
import { FrameDecoder, FrameKind } from '../../core/replica/backup/file.js';
import { whyClosed } from '../../shared/env/reasons.js';
import { CliError } from '../terminal/report.js';
import { type AcceptedRequest, askNodes, Refused } from '../transfer/download.js';
import { type FeedPart, parseJson } from './objects.js';

/** How long the feed may deliver nothing. A healthy node sends a mark every second, or closes the feed. */
const replyTimeoutMs = 10_000;

export interface Position {
  readonly cluster: string;
  readonly after: number;
}

export interface LogFeed extends Position {
  readonly address: Address;
  /** The feed's entries and marks. The iteration ends only by throwing. */
  readonly parts: AsyncIterable<FeedPart>;
  /** Reports the latest restorable time to the node. */
  report(dateMs: number): void;
  close(): void;
}

/** Opens a log feed at position `from`, or by default at the current end of the log. */
export function openFeed(addresses: readonly Address[], from?: Position): Promise<LogFeed> {
  return askNodes(addresses, { request: 'log', ...from }, replyTimeoutMs, async (accepted) => {
    const { address, socket, line } = accepted;
    const { cluster, after } = JSON.parse(line) as Position;
    const report = (dateMs: number): void => void socket.write(storedLine(dateMs));
    return { cluster, after, address, parts: partsOf(accepted), report, close: () => void socket.destroy() };
  });
}

/** Reopens a feed at `from`. Resolves to undefined if the nodes have compacted it or belong to another cluster. */
export function resumeFeed(addresses: readonly Address[], from: Position): Promise<LogFeed | undefined> {
  return openFeed(addresses, from).catch((error: unknown) => {
    const isLost = error instanceof Refused && error.codes.some((code) => /^(compacted|other-cluster)$/.test(code));
    if (!isLost) throw error;
    return undefined;
  });
}

/** The entries from a position up to the present. */
export async function firstPart(addresses: readonly Address[], from: Position): Promise<FeedPart> {
  const feed = await openFeed(addresses, from);
  const first = await feed.parts[Symbol.asyncIterator]().next().finally(feed.close);
  return first.value;
}

async function* partsOf({ name, bytes }: AcceptedRequest): AsyncGenerator<FeedPart> {
  const decoder = new FrameDecoder('the feed');
  let entries: Uint8Array[] = [];
  try {
    for await (const piece of bytes) {
      for (const { kind, body } of decoder.push(piece)) {
        if (kind === FrameKind.failure) throw new Error(Buffer.from(body).toString());
        if (kind === FrameKind.entry) entries.push(body);
        if (kind !== FrameKind.mark) continue;
        yield { entries, mark: parseJson(body) };
        entries = [];
      }
    }
    throw new Error(whyClosed(undefined));
  } catch (error) {
    throw new CliError(`the log feed of ${name} has ended: ${whyClosed(error as Error)}`);
  }
}
