/**
 * An immutable text whose edits copy only the leaves that they touch.
 *
 * JavaScript joins strings without a copy, but copies the whole when any part of it is read. A rope keeps the parts, so
 * it can be read, edited and compared with an earlier version while its `text` stays unread.
 *
 * Invariant: a rope divides at the greatest power of two below its length. So all versions of a text divide at the same
 * offsets, and share the parts that no edit has touched.
 */

/** Maximum length of a leaf. */
export const leafBytes = 512;

/** An edit: the new text is the first `prefix` bytes of the old text, then `text`, then its last `suffix` bytes. */
export interface Difference {
  readonly prefix: number;
  readonly suffix: number;
  readonly text: string;
}

const splitOffset = (length: number): number => 1 << (31 - Math.clz32(length - 1));

export class Rope {
  readonly text: string;
  #left: Rope | undefined;
  #right: Rope | undefined;

  constructor(text: string) {
    this.text = text;
  }

  /** Returns the bytes in [from, to), clamped to the length. */
  slice(from: number, to: number): string {
    const [left, right] = [this.#left, this.#right];
    if (from === 0 && to >= this.text.length) return this.text;
    if (!left || !right) return this.text.slice(from, to);
    const middle = left.text.length;
    if (to <= middle) return left.slice(from, to);
    if (from >= middle) return right.slice(from - middle, to - middle);
    return left.slice(from, middle) + right.slice(0, to - middle);
  }

  /** Returns a new rope with `bytes` written at offset `at`. A gap after the old end is filled with zeros. */
  with(at: number, bytes: string): Rope {
    const { text } = this;
    if (at > text.length) return this.with(text.length, '\0'.repeat(at - text.length) + bytes);
    const end = at + bytes.length;
    const length = Math.max(text.length, end);
    if (bytes.length === length) return new Rope(bytes);
    if (length <= leafBytes) return new Rope(text.slice(0, at) + bytes + text.slice(end));
    const middle = splitOffset(length);
    let left = this.#leftPart(middle);
    let right = this.#rightPart(middle);
    if (at < middle) left = left.with(at, bytes.slice(0, middle - at));
    if (end > middle) right = right.with(Math.max(at - middle, 0), bytes.slice(Math.max(middle - at, 0)));
    const rope = new Rope(left.text + right.text);
    rope.#left = left;
    rope.#right = right;
    return rope;
  }

  differenceFrom(old: Rope): Difference {
    const { length } = this.text;
    const prefix = this.#commonLengthWith(old, false);
    const suffix = length === old.text.length && prefix < length ? this.#commonLengthWith(old, true) : 0;
    return { prefix, suffix, text: this.slice(prefix, length - suffix) };
  }

  /** Length of the common prefix, or suffix, of two ropes. For a suffix, their lengths must be equal. */
  #commonLengthWith(other: Rope, isFromEnd: boolean): number {
    const shorter = Math.min(this.text.length, other.text.length);
    if (this === other || shorter === 0) return shorter;
    if (!this.#left && !other.#left) return commonLength(this.text, other.text, shorter, isFromEnd);
    const middle = splitOffset(Math.max(this.text.length, other.text.length));
    const inLeft = () => this.#leftPart(middle).#commonLengthWith(other.#leftPart(middle), isFromEnd);
    const inRight = () => this.#rightPart(middle).#commonLengthWith(other.#rightPart(middle), isFromEnd);
    const same = isFromEnd ? inRight() : inLeft();
    if (same < (isFromEnd ? shorter - middle : middle)) return same;
    return same + (isFromEnd ? inLeft() : inRight());
  }

  // `middle` is the split offset of this rope, or of a longer rope.

  #leftPart(middle: number): Rope {
    if (this.text.length <= middle) return this;
    this.#left ??= new Rope(this.text.slice(0, middle));
    return this.#left;
  }

  #rightPart(middle: number): Rope {
    if (this.text.length <= middle) return empty;
    this.#right ??= new Rope(this.text.slice(middle));
    return this.#right;
  }
}

const empty = new Rope('');

/** Returns the edit that turns `old` into `text`. */
export function differenceOf(text: string, old: string): Difference {
  if (text === old) return { prefix: text.length, suffix: 0, text: '' };
  const shorter = Math.min(old.length, text.length);
  const prefix = commonLength(old, text, shorter, false);
  const suffix = commonLength(old, text, shorter - prefix, true);
  return { prefix, suffix, text: text.slice(prefix, text.length - suffix) };
}

/**
 * How many of their first, or last, `limit` bytes two strings have in common. V8 compares slices natively and without a
 * copy, so bisection beats a loop over the characters.
 */
function commonLength(a: string, b: string, limit: number, isFromEnd: boolean): number {
  const part = (text: string, from: number, to: number) =>
    isFromEnd ? text.slice(text.length - to, text.length - from) : text.slice(from, to);
  let same = 0;
  for (let end = limit; end - same > 32; ) {
    const middle = (same + end) >>> 1;
    if (part(a, same, middle) === part(b, same, middle)) same = middle;
    else end = middle;
  }
  if (isFromEnd) while (same < limit && a.charCodeAt(a.length - 1 - same) === b.charCodeAt(b.length - 1 - same)) same++;
  else while (same < limit && a.charCodeAt(same) === b.charCodeAt(same)) same++;
  return same;
}
