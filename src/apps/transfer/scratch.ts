/** A list and a map that may be larger than memory. Both keep their contents in a spool. */
import type { Scratch } from '../../client/tables/load/duplicates.js';
import { Spool } from './spool.js';

const bufferBytes = 8 * 1024 ** 2;
const blockBytes = 1024 ** 2;
const pieceLength = 128 * 1024;

/** A list of JSON values, which is read after it is complete. */
export class Backlog<T> {
  length = 0;
  #spool: Spool | undefined;
  /** The positions of each piece's blocks. */
  readonly #pieces: number[][] = [];
  #rest = '';

  add(value: T): void {
    this.length++;
    this.#rest += `,${JSON.stringify(value)}`;
    if (this.#rest.length < pieceLength) return;
    this.#spool ??= new Spool(bufferBytes);
    const bytes = Buffer.from(this.#rest);
    const positions = [];
    for (let at = 0; at < bytes.length; at += blockBytes)
      positions.push(this.#spool.append(bytes.subarray(at, at + blockBytes)));
    this.#pieces.push(positions);
    this.#rest = '';
  }

  *[Symbol.iterator](): Generator<T> {
    for (const piece of this.pieces()) yield* piece;
  }

  *pieces(): Generator<T[]> {
    const parse = (text: string) => JSON.parse(`[${text.slice(1)}]`) as T[];
    for (const positions of this.#pieces)
      yield parse(`${Buffer.concat(positions.map((at) => this.#spool!.bytes(at)))}`);
    if (this.#rest) yield parse(this.#rest);
  }
}

/** FNV-1a. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

const bucketCount = 2 ** 21;
const bucketOf = (hash: number): number => hash >>> 11;
const filterBitsOf = (hash: number): number => (1 << (hash & 31)) | (1 << ((hash >>> 5) & 31));

/** A hash table whose chains are in the spool, newest first. It takes 32 MiB of memory at any size. */
class SpooledMap implements Scratch {
  readonly #spool = new Spool(bufferBytes);
  readonly #heads = new Float64Array(bucketCount).fill(-1);
  /** A Bloom filter for each bucket, so that a missing key rarely costs a read. */
  readonly #filters = new Int32Array(bucketCount);

  get(key: string): string | undefined {
    const hash = hashOf(key);
    if (filterBitsOf(hash) & ~this.#filters[bucketOf(hash)]!) return undefined;
    for (let position = this.#heads[bucketOf(hash)]!; position >= 0; ) {
      const [next, found, value] = JSON.parse(`${this.#spool.bytes(position)}`) as [number, string, string];
      if (found === key) return value;
      position = next;
    }
    return undefined;
  }

  set(key: string, value: string): void {
    const hash = hashOf(key);
    const bucket = bucketOf(hash);
    this.#filters[bucket]! |= filterBitsOf(hash);
    this.#heads[bucket] = this.#spool.append(Buffer.from(JSON.stringify([this.#heads[bucket], key, value])));
  }
}

let sharedMap: SpooledMap | undefined;
let scratchCount = 0;

/** Returns an empty map. All maps of a process share one block of memory, which the first write allocates. */
export function newScratch(): Scratch {
  const prefix = `${scratchCount++} `;
  return {
    get: (key) => sharedMap?.get(prefix + key),
    set(key, value) {
      sharedMap ??= new SpooledMap();
      sharedMap.set(prefix + key, value);
    },
  };
}
