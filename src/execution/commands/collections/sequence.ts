/**
 * A byte string that is too long for one page (docs/internals/formats.md, "Sequences"). Its first page has its length
 * and the size of a full page, each a u32. The bytes are in the pages with the next numbers, all full except the last.
 */
import { addCost } from '../../budget/deferred-cost.js';
import { u32, u32At } from './entries.js';

/** What a sequence needs of the pages of its collection (pages.ts). */
interface Pages {
  readonly space: { readonly isInScript?: boolean };
  read(number: number): string;
  write(number: number, page: string, oldLength: number): void;
  add(page: string): number;
  findRun(count: number): void;
}

/** With its record header and key, a full page takes 64 KiB, so the kernel needs no larger contiguous block. */
const maxPageBytes = 65_408;

export class Sequence {
  readonly first: number;
  readonly #pages: Pages;
  readonly #pageBytes: number;
  #length: number;

  constructor(pages: Pages, first: number) {
    const header = pages.read(first);
    this.first = first;
    this.#pages = pages;
    this.#length = u32At(header, 0);
    this.#pageBytes = u32At(header, 4);
  }

  static add(pages: Pages, text: string, inlineBytes: number): Sequence {
    const pageBytes = Math.min(inlineBytes, maxPageBytes);
    pages.findRun(1 + Math.ceil(text.length / pageBytes));
    const sequence = new Sequence(pages, pages.add(u32(0) + u32(pageBytes)));
    sequence.splice(0, text);
    return sequence;
  }

  get length(): number {
    return this.#length;
  }

  /** The number and the length of each page. */
  *pages(): Generator<readonly [number: number, length: number]> {
    yield [this.first, 8];
    for (let at = 0; at < this.#length; at += this.#pageBytes)
      yield [this.#pageNumberAt(at), Math.min(this.#pageBytes, this.#length - at)];
  }

  /** Returns the bytes in [from, to), clamped to the sequence's length. */
  slice(from = 0, to = this.#length): string {
    const end = Math.min(to, this.#length);
    const parts: string[] = [];
    this.#chargeSteps(end - from);
    for (let start = from - (from % this.#pageBytes); start < end; start += this.#pageBytes)
      parts.push(this.#pages.read(this.#pageNumberAt(start)).slice(Math.max(from - start, 0), end - start));
    return parts.join('');
  }

  /** Compares the sequence with `text`, reading only up to the first page that differs. */
  equals(text: string): boolean {
    if (text.length !== this.#length) return false;
    for (let at = 0; at < text.length; at += this.#pageBytes)
      if (this.slice(at, at + this.#pageBytes) !== text.slice(at, at + this.#pageBytes)) return false;
    return true;
  }

  /** Writes at `at`, zero-padding past the end. Only the sequence with the collection's newest pages may grow. */
  splice(at: number, bytes: string): void {
    const [from, end] = [Math.min(at, this.#length), at + bytes.length];
    this.#chargeSteps(end - from);
    for (let start = from - (from % this.#pageBytes); start < end; start += this.#pageBytes) {
      const oldPage = start < this.#length ? this.#pages.read(this.#pageNumberAt(start)) : '';
      const prefixLength = Math.min(Math.max(at - start, 0), this.#pageBytes);
      const newBytes = bytes.slice(Math.max(start - at, 0), Math.max(start + this.#pageBytes - at, 0));
      const page =
        oldPage.slice(0, prefixLength).padEnd(prefixLength, '\0') +
        newBytes +
        oldPage.slice(prefixLength + newBytes.length);
      if (oldPage === '') this.#pages.add(page);
      else this.#pages.write(this.#pageNumberAt(start), page, oldPage.length);
    }
    if (end <= this.#length) return;
    this.#length = end;
    this.#pages.write(this.first, u32(end) + u32(this.#pageBytes), 8);
  }

  #pageNumberAt(offset: number): number {
    return this.first + 1 + Math.floor(offset / this.#pageBytes);
  }

  /**
   * Charges steps before `bytes` are copied, so that a request moves to a worker thread at about 12 MiB of data.
   * Scripts are charged less here because their steps count fourfold.
   */
  #chargeSteps(bytes: number): void {
    addCost(Math.max(bytes, 0) / (this.#pages.space.isInScript ? 64 : 14));
  }
}
