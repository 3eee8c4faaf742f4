/**
 * Where replies end in RESP2 and RESP3, and which are equal but for the order of their elements or for their
 * sentences. Bytes are Latin-1 text.
 */

/** How many replies are inside an aggregate of `count`. */
const aggregates: Readonly<Record<string, (count: number) => number>> = {
  '*': (count) => count,
  '~': (count) => count,
  '>': (count) => count,
  '%': (count) => 2 * count,
};

interface Head {
  readonly end: number;
  /** Replies inside this one. */
  readonly elements: number;
}

/** The head of the reply at `at`, with the text of a bulk string, which may end beyond `text`. */
function headAt(text: string, at: number): Head | undefined {
  const newline = text.indexOf('\r\n', at);
  if (newline < 0) return undefined;
  const kind = text[at]!;
  const count = Math.max(Number(text.slice(at + 1, newline)), 0);
  const isBulk = '$=!'.includes(kind) && text[at + 1] !== '-';
  const end = newline + 2 + (isBulk ? count + 2 : 0);
  return { end, elements: aggregates[kind]?.(count) ?? 0 };
}

/** The end of the reply that begins at `at`; -1 when it is not complete. */
export function replyEnd(text: string, at = 0): number {
  let end = at;
  for (let left = 1; left > 0; left--) {
    const head = headAt(text, end);
    if (head === undefined || head.end > text.length) return -1;
    end = head.end;
    left += head.elements;
  }
  return end;
}

/** Cuts a stream into replies. It reads each byte once, however many pieces a long reply has. */
export class ReplyReader {
  /** The complete heads of the next reply. */
  #read = '';
  #unread = '';
  /** The heads that the next reply still lacks. */
  #left = 1;
  /** The length of `#unread` at which its first head can be complete. */
  #needed = 0;

  get rest(): string {
    return this.#read + this.#unread;
  }

  add(text: string): void {
    this.#unread += text;
  }

  hasReply(): boolean {
    while (this.#left > 0 && this.#unread.length >= this.#needed) {
      const head = headAt(this.#unread, 0);
      this.#needed = head?.end ?? this.#unread.length + 1;
      if (head === undefined || head.end > this.#unread.length) break;
      this.#read += this.#unread.slice(0, head.end);
      this.#unread = this.#unread.slice(head.end);
      this.#left += head.elements - 1;
      this.#needed = 0;
    }
    return this.#left === 0;
  }

  /** Only after `hasReply`. */
  next(): string {
    const reply = this.#read;
    [this.#read, this.#left] = ['', 1];
    return reply;
  }
}

/** The elements of an aggregate; none: the reply is no aggregate, or is empty or damaged. */
export function elementsOf(reply: string): readonly string[] {
  const head = headAt(reply, 0);
  if (head === undefined || head.elements === 0) return [];
  const elements: string[] = [];
  for (let at = head.end; at < reply.length; ) {
    const end = replyEnd(reply, at);
    if (end < 0) return [];
    elements.push(reply.slice(at, end));
    at = end;
  }
  return elements;
}

/** The reply with the elements of each array sorted. */
export function inAnyOrder(reply: string): string {
  const elements = elementsOf(reply);
  if (elements.length === 0) return reply;
  return headOf(reply) + elements.map(inAnyOrder).sort().join('');
}

// ---- sentences for people, in the replies of COMMAND

const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;
const headOf = (reply: string): string => reply.slice(0, reply.indexOf('\n') + 1);
const anySentence = bulk('...');
const sentenceFields = ['summary', 'complexity', 'history', 'notes', 'replaced_by'].map(bulk);

/** The reply with `...` for each sentence. A text without a blank, such as `O(1)`, is no sentence. */
export function withoutSentences(reply: string, holdsSentences = false): string {
  const elements = elementsOf(reply);
  if (elements.length === 0) return holdsSentences && reply.includes(' ') ? anySentence : reply;
  const holds = (i: number) => holdsSentences || sentenceFields.includes(elements[i - 1] ?? '');
  return headOf(reply) + elements.map((element, i) => withoutSentences(element, holds(i))).join('');
}

/** Whether a reply is the recorded one, with some text for each `...`. */
export function hasOwnSentences(reply: string, recorded: string): boolean {
  if (recorded === anySentence) return /^\$[1-9]/.test(reply);
  const [got, wanted] = [elementsOf(reply), elementsOf(recorded)];
  if (wanted.length === 0) return reply === recorded;
  return headOf(reply) === headOf(recorded) && wanted.every((element, i) => hasOwnSentences(got[i] ?? '', element));
}
