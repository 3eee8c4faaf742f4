/** The index of keys, read from the kernel's memory: what it holds, and whether it is in order. */
import { expect } from 'vitest';
import type { TestKernel } from './support.js';

const UNKNOWN = 255;

interface Entry {
  readonly key: string;
  readonly name: number;
}

/** Byte `at` as a symbol of a word: 0 is the end of the key, 255 stands for bytes from 254 on. */
const symbol = (key: string, at: number): number => (at < key.length ? Math.min(key.charCodeAt(at) + 1, UNKNOWN) : 0);

function firstDifference(a: string, b: string): number {
  let i = 0;
  while (i < a.length && a[i] === b[i]) i++;
  return i;
}

/** Reads and checks a whole tree. */
export class OrderCheck {
  private readonly kernel: TestKernel;
  private readonly u32: Uint32Array;
  private readonly offsets: Record<string, number>;
  leaves = 0;
  inner = 0;
  /** Inner nodes that have heads. */
  withHeads = 0;

  constructor(kernel: TestKernel) {
    this.kernel = kernel;
    this.u32 = kernel.kernel.u32;
    const names = ['N_COUNT', 'N_LEVEL', 'N_KIND', 'N_WORDS', 'N_NAMES', 'N_CHILDREN', 'N_MORE', 'N_HEADS', 'N_SKIP'];
    this.offsets = Object.fromEntries(names.map((name) => [name, kernel.kernel.constant(name)]));
  }

  private at(node: number, field: string, i = 0): number {
    return this.u32[(node + this.offsets[field]! + 4 * i) >>> 2]!;
  }

  private keyOf(name: number): string {
    if (name === 0) return '';
    const record = this.kernel.call('namedRecord', name | 0) >>> 0;
    return this.kernel.text(this.kernel.call('recKey', record) >>> 0, this.kernel.call('recKeyLen', record));
  }

  /** All keys in the order in which the leaves have them; fails if anything in the tree is not as it should be. */
  keys(): string[] {
    this.kernel.call('removeDeletions');
    const root = this.kernel.word('ORDER_STATE', 'OR_ROOT');
    const entries = this.node(root, this.at(root, 'N_LEVEL') & 0xffff, { key: '', name: 0 });
    expect(this.leaves).toBe(this.kernel.word('ORDER_STATE', 'OR_LEAVES'));
    expect(this.inner).toBe(this.kernel.word('ORDER_STATE', 'OR_INNER'));
    expect(entries[0]!.key).toBe('');
    return (entries[0]!.name === 0 ? entries.slice(1) : entries).map(({ key }) => key);
  }

  /** The address of the leaf that has this key. */
  leafOf(key: string, node = this.kernel.word('ORDER_STATE', 'OR_ROOT')): number {
    const names = Array.from({ length: this.at(node, 'N_COUNT') & 0xffff }, (_, i) => this.at(node, 'N_NAMES', i));
    if ((this.at(node, 'N_LEVEL') & 0xffff) === 0) return node;
    const next = names.findIndex((name, i) => i > 0 && this.keyOf(name) > key);
    return this.leafOf(key, this.at(node, 'N_CHILDREN', (next < 0 ? names.length : next) - 1));
  }

  private node(node: number, level: number, first: Entry): Entry[] {
    const count = this.at(node, 'N_COUNT') & 0xffff;
    expect(this.at(node, 'N_KIND')).toBe(this.kernel.kernel.constant('NODE_OF_ORDER'));
    expect(this.at(node, 'N_LEVEL') & 0xffff).toBe(level);
    if (count < 1 || count > this.kernel.kernel.constant('MAX_ENTRIES')) expect.fail(`a node with ${count} entries`);
    const entries = Array.from({ length: count }, (_, i) => {
      const name = this.at(node, 'N_NAMES', i);
      return { name, key: this.keyOf(name) };
    });
    if (entries[0]!.key !== first.key) expect.fail(`a node begins with ${entries[0]!.key}, not ${first.key}`);
    for (let i = 1; i < count; i++) this.word(node, i, level, entries[i - 1]!.key, entries[i]!.key);
    if (level === 0) {
      this.leaves++;
      return entries;
    }
    this.inner++;
    this.heads(node, entries);
    return entries.flatMap((entry, i) => this.node(this.at(node, 'N_CHILDREN', i), level - 1, entry));
  }

  /** The heads of an inner node, if it has them: four bytes of each key, behind those that all of them share. */
  private heads(node: number, entries: readonly Entry[]): void {
    const skip = this.at(node, 'N_SKIP');
    if (skip === this.kernel.kernel.constant('NO_HEADS')) return;
    this.withHeads++;
    const shared = entries.at(-1)!.key.slice(0, skip);
    const end = node + this.kernel.kernel.constant('N_SKIPPED') + 16;
    const kept = Buffer.from(this.kernel.kernel.u8.slice(end - Math.min(skip, 16), end));
    expect(kept.toString('latin1')).toBe(shared.slice(-16));
    const maximum = this.kernel.kernel.constant('MAX_ENTRIES');
    for (let i = 0; i < maximum; i++) {
      const key = entries[i]?.key ?? '';
      const bytes = Buffer.from(key.slice(skip, skip + 4).padEnd(4, '\0'), 'latin1').readUInt32BE();
      const wanted = i === 0 ? 0 : i < entries.length ? bytes : 0xffffffff;
      const head = (this.at(node, 'N_HEADS', i) ^ 0x80000000) >>> 0;
      if (head !== wanted) expect.fail(`head ${i} is ${head.toString(16)}, not ${wanted.toString(16)}`);
      if (i < entries.length && entries[i]!.name !== 0 && !key.startsWith(shared))
        expect.fail(`key ${i} differs early`);
    }
  }

  /** What the word of an entry says has to be true. It may know less than there is. */
  private word(node: number, i: number, level: number, before: string, key: string): void {
    const at = firstDifference(before, key);
    const word = this.at(node, 'N_WORDS', i);
    const base = this.at(node, 'N_COUNT') >>> 16;
    const offset = at < base ? 255 : 254 - Math.min(at - base, 254);
    const exact = offset !== 0 && offset !== 255;
    const symbols = [(word >>> 8) & 0xff, word & 0xff];
    if (level > 0) for (const shift of [24, 16, 8]) symbols.push((this.at(node, 'N_MORE', i) >>> shift) & 0xff);
    const told = [word >>> 24, (word >>> 16) & 0xff, ...symbols];
    const known = symbols.map((one, j) => (one === UNKNOWN ? UNKNOWN : symbol(key, at + 1 + j)));
    const wanted = exact ? [offset, key.charCodeAt(at), ...known] : [offset, 0, 0, 0, ...symbols.slice(2)];
    const fail = (why: string) =>
      expect.fail(`word ${i} of a node on level ${level}, ${JSON.stringify(key.slice(0, 99))}: ${why}`);
    if (!(before < key)) fail('is not greater than the key before it');
    if (told.some((one, j) => one !== wanted[j])) fail(`is ${told.join()}, not ${wanted.join()}`);
  }
}

/** All keys by a walk through the index, a few at a time. Each step begins at the last key examined before. */
export function walk(kernel: TestKernel, revision: bigint, maximum: number, down = false, time = 0n): string[] {
  const found: string[] = [];
  const scan = kernel.kernel.constant('SCAN_BASE') >>> 2;
  const [from, after, downFrom, before] = [0, 1, 2, 3] as const;
  let key = Buffer.alloc(0);
  let start: number = down ? downFrom : from;
  for (let length = down ? -1 : 0; ; length = key.length) {
    const at = kernel.put(key);
    const n = Number(kernel.call64('listKeys', at, length, start, maximum, revision, time));
    for (let i = 0; i < n; i++) found.push(keyAt(kernel, kernel.kernel.u32[scan + i]!).toString('latin1'));
    const last = kernel.call('lastExamined') >>> 0;
    if (last === 0) return found;
    key = keyAt(kernel, last);
    start = down ? before : after;
  }
}

function keyAt(kernel: TestKernel, record: number): Buffer<ArrayBuffer> {
  const start = kernel.call('recKey', record) >>> 0;
  return Buffer.from(kernel.kernel.u8.slice(start, start + kernel.call('recKeyLen', record)));
}
