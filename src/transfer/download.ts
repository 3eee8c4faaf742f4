/** Gets the state of a cluster from the first node that can send it (src/replica/backup/transfer.ts). */
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../client/address.js';
import { loginFor } from '../client/login.js';
import { dial } from '../client/tls.js';
import { whyClosed } from '../env/reasons.js';
import { CLUSTER_REPLY_BYTES, ClusterFormatError, encodeRequest, parseReply } from '../protocol/cluster.js';
import type { Backup } from '../replica/backup/file.js';
import { receiveBackup, SAVED } from '../replica/backup/transfer.js';
import type { Store } from '../store/store.js';
import { CliError } from '../terminal/report.js';

const connectMs = 5_000;
/** How long a node may send nothing while this program waits for it. */
const silenceMs = 30_000;
/** How long to ask again while the cluster cannot answer, for example during an election. */
const patienceMs = 10_000;
const pauseMs = 200;

export interface Download extends Backup {
  /** False: only the settings among the records tell. */
  readonly promisesDatabases: boolean;
  /** Tells the node that the backup is stored, for its metrics and its log. */
  confirm(): Promise<void>;
}

interface Refusal {
  readonly reason: string;
  readonly again: boolean;
}

/** Rejects with a CliError that gives the reason for each node. The connection ends with the process. */
export async function download(addresses: readonly Address[]): Promise<Download> {
  const deadline = performance.now() + patienceMs;
  for (;;) {
    const refusals: Refusal[] = [];
    for (const address of addresses) {
      const result = await ask(address);
      if ('header' in result) return result;
      refusals.push(result);
    }
    if (!refusals.some(({ again }) => again) || performance.now() > deadline)
      throw new CliError(`no node sends its data: ${refusals.map(({ reason }) => reason).join('; ')}`);
    await sleep(pauseMs);
  }
}

async function ask(address: Address): Promise<Download | Refusal> {
  const name = formatAddress(address);
  const { socket, opens } = dial(address);
  const read = readerOf(socket);
  try {
    await opened(socket, opens);
    socket.write(encodeRequest({ request: 'backup' }, loginFor(address)));
    const { line, rest } = await firstLine(read);
    const refusal = refusalIn(line);
    if (refusal === undefined) {
      const backup = await receiveBackup(remainder(rest, read, name), name, makeStore);
      const promisesDatabases = (JSON.parse(line) as { readonly databases?: unknown }).databases === true;
      return {
        ...backup,
        promisesDatabases,
        confirm: () => new Promise((resolve) => void socket.write(SAVED, () => resolve())),
      };
    }
    socket.destroy();
    return { ...refusal, reason: `${name}: ${refusal.reason}` };
  } catch (error) {
    socket.destroy();
    const reason = whyClosed(error as Error);
    return { reason: reason.includes(name) ? reason : `${name}: ${reason}`, again: false };
  }
}

/** Resolves when the socket emits `opens`. Rejects with its error. */
export function opened(socket: Socket, opens: string): Promise<void> {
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

/** The socket is read only on demand, and only the time of that wait counts as silence. */
export function readerOf(socket: Socket): Read {
  const pieces: AsyncIterator<Buffer, undefined> = socket[Symbol.asyncIterator]();
  return async () => {
    const timer = setTimeout(() => socket.destroy(new Error(`no answer for ${silenceMs / 1_000} s`)), silenceMs);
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
    const isOld = reply.error.includes('there is no request "backup"');
    return { reason: isOld ? 'it runs an older program without backups; upgrade it' : reply.error, again: reply.again };
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    return { reason: line.startsWith('ERR ') ? line : 'not a node of Distributed', again: false };
  }
}

async function* remainder(first: Buffer, read: Read, name: string): AsyncGenerator<Uint8Array> {
  try {
    for (let piece: Buffer | undefined = first; piece; piece = await read()) yield piece;
  } catch (error) {
    throw new CliError(`${name} did not send the whole backup: ${whyClosed(error as Error)}; run this again`);
  }
}

async function makeStore(): Promise<Store> {
  const { WasmStore } = await import('../store/wasm-store.js');
  return new WasmStore({ identity: randomBytes(16), starts: 1, nonce: 0, seed: randomBytes(16) });
}
