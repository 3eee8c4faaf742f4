/** Gets the state of a cluster from the first node that can send it (src/core/replica/backup/transfer.ts). */
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { dial } from '../../client/tls.js';
import type { Backup } from '../../core/replica/backup/file.js';
import { receiveBackup, SAVED } from '../../core/replica/backup/transfer.js';
import { whyClosed } from '../../shared/env/reasons.js';
import {
  CLUSTER_REPLY_BYTES,
  ClusterFormatError,
  type ClusterRequest,
  encodeRequest,
  parseReply,
} from '../../shared/protocol/cluster.js';
import { CliError } from '../terminal/report.js';

const connectMs = 5_000;
/** How long a node may send nothing while this program waits for it. */
const defaultReplyTimeoutMs = 30_000;
/** How long to ask again while the cluster cannot answer, for example during an election. */
const timeoutMs = 10_000;
const pauseMs = 200;

export interface Download extends Backup {
  /** True if the node announced that databases are enabled. Otherwise only the settings record shows it. */
  readonly promisesDatabases: boolean;
  /** Tells the node that the backup is stored, for its metrics and its log. */
  confirm(): Promise<void>;
  close(): void;
}

interface Refusal {
  readonly reason: string;
  readonly again: boolean;
  readonly code?: string | undefined;
}

/** No node has accepted a request. The message gives the reason for each. */
export class Refused extends CliError {
  /** The codes in the answers. */
  readonly codes: readonly string[];

  constructor(refusals: readonly Refusal[]) {
    super(`no node sends its data: ${refusals.map(({ reason }) => reason).join('; ')}`);
    this.codes = refusals.flatMap(({ code }) => code ?? []);
  }
}

/** A connection on which a node has accepted a request. */
export interface AcceptedRequest {
  readonly address: Address;
  readonly name: string;
  readonly socket: Socket;
  /** The reply line. `bytes` is everything after it. */
  readonly line: string;
  readonly bytes: AsyncIterable<Uint8Array>;
}

/** Starts downloading a backup from the first node that accepts. Rejects with a CliError listing each node's reason. */
export function download(addresses: readonly Address[]): Promise<Download> {
  return askNodes(addresses, { request: 'backup' }, defaultReplyTimeoutMs, async ({ name, socket, line, bytes }) => ({
    ...(await receiveBackup(withDownloadError(bytes, name), name)),
    promisesDatabases: (JSON.parse(line) as { readonly databases?: unknown }).databases === true,
    confirm: () => new Promise<void>((resolve) => void socket.write(SAVED, () => resolve())),
    close: () => void socket.destroy(),
  }));
}

/**
 * Sends `request` to each node in turn until one accepts, and returns the result of `begin` for that connection. If
 * `begin` fails, the next node is tried.
 */
export async function askNodes<T>(
  addresses: readonly Address[],
  request: ClusterRequest,
  replyTimeoutMs: number,
  begin: (accepted: AcceptedRequest) => Promise<T>,
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const refusals: Refusal[] = [];
    for (const address of addresses) {
      const outcome = await ask(address, request, replyTimeoutMs, begin);
      if ('result' in outcome) return outcome.result;
      refusals.push(outcome);
    }
    if (!refusals.some(({ again }) => again) || performance.now() > deadline) throw new Refused(refusals);
    await sleep(pauseMs);
  }
}

async function ask<T>(
  address: Address,
  request: ClusterRequest,
  replyTimeoutMs: number,
  begin: (accepted: AcceptedRequest) => Promise<T>,
): Promise<{ readonly result: T } | Refusal> {
  const name = formatAddress(address);
  const { socket, opens } = dial(address);
  const read = readerOf(socket, replyTimeoutMs);
  try {
    await waitForOpen(socket, opens);
    socket.write(encodeRequest(request, await Connection.checkedLogin(address)));
    const { line, rest } = await firstLine(read);
    const refusal = refusalIn(line);
    if (!refusal) return { result: await begin({ address, name, socket, line, bytes: remainder(rest, read) }) };
    socket.destroy();
    return { ...refusal, reason: `${name}: ${refusal.reason}` };
  } catch (error) {
    socket.destroy();
    const reason = whyClosed(error as Error);
    return { reason: reason.includes(name) ? reason : `${name}: ${reason}`, again: false };
  }
}

/** Resolves when the socket emits `opens`. Rejects with its error. */
export function waitForOpen(socket: Socket, opens: string): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => socket.destroy(new Error(`no connection within ${connectMs} ms`)), connectMs);
    socket.on('error', reject);
    socket.once('close', () => clearTimeout(timer));
    socket.once(opens, () => {
      clearTimeout(timer);
      resolve();
    });
  });
}

/** Resolves with the next bytes of a socket; undefined at its end. */
export type Read = () => Promise<Buffer | undefined>;

/** Reads the socket on demand. Only time spent waiting for data counts towards the timeout. */
export function readerOf(socket: Socket, replyTimeoutMs = defaultReplyTimeoutMs): Read {
  const pieces: AsyncIterator<Buffer, undefined> = socket[Symbol.asyncIterator]();
  return async () => {
    const timer = setTimeout(
      () => socket.destroy(new Error(`no answer for ${replyTimeoutMs / 1_000} s`)),
      replyTimeoutMs,
    );
    try {
      return (await pieces.next()).value;
    } finally {
      clearTimeout(timer);
    }
  };
}

async function firstLine(read: Read): Promise<{ readonly line: string; readonly rest: Buffer }> {
  let bytes = Buffer.alloc(0);
  while (!bytes.includes('\n') && bytes.length < CLUSTER_REPLY_BYTES) {
    const piece = await read();
    if (!piece) throw new Error(whyClosed(undefined));
    bytes = Buffer.concat([bytes, piece]);
  }
  const end = bytes.indexOf('\n');
  return { line: bytes.toString('utf8', 0, end), rest: bytes.subarray(end + 1) };
}

function refusalIn(line: string): Refusal | undefined {
  try {
    const reply = parseReply(line);
    if (!('error' in reply)) return undefined;
    return { reason: reply.error, again: reply.again, code: (JSON.parse(line) as Pick<Refusal, 'code'>).code };
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    return { reason: line.startsWith('ERR ') ? line : 'not a node of Distributed', again: false };
  }
}

async function* remainder(first: Buffer, read: Read): AsyncGenerator<Uint8Array> {
  for (let piece: Buffer | undefined = first; piece; piece = await read()) yield piece;
}

async function* withDownloadError(bytes: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<Uint8Array> {
  try {
    yield* bytes;
  } catch (error) {
    throw new CliError(`${name} did not send the whole backup: ${whyClosed(error as Error)}; run this again`);
  }
}
