/** Converts a long message to JSON a piece at a time, so that the JSON is never whole in memory. */
import protobuf, { type Field, type Type } from 'protobufjs/light.js';
import { toJson } from './json.js';
import { lengthOf, type Pieces } from './messages.js';

/** A message up to this size is converted at once. */
export const maxWholeBytes = 64 * 1024;
/** A tag, and a length or a number. */
const maxHeadBytes = 15;
const lengthDelimited = 2;

/** Reads pieces as one sequence of bytes. */
class Cursor {
  position = 0;
  readonly #later: Iterator<Uint8Array>;
  #bytes: Buffer = Buffer.alloc(0);

  constructor(pieces: Pieces) {
    this.#later = pieces[Symbol.iterator]();
  }

  /** The next bytes. They are fewer than `length` only at the end. */
  peek(length: number): Buffer {
    const joined: Uint8Array[] = [this.#bytes];
    for (let have = this.#bytes.length; have < length; have += joined.at(-1)!.length) {
      const next = this.#later.next();
      if (next.done) break;
      joined.push(next.value);
    }
    if (joined.length > 1) this.#bytes = Buffer.concat(joined);
    return this.#bytes.subarray(0, length);
  }

  take(length: number): Buffer {
    const taken = this.peek(length);
    this.#bytes = this.#bytes.subarray(length);
    this.position += length;
    return taken;
  }
}

/** Short single fields come last, because they may interrupt the elements of a list. No message has two lists. */
function* textsOf(type: Type, input: Cursor, length: number): Generator<string> {
  if (length <= maxWholeBytes) return yield toJson(type, [input.take(length)]);
  const singles: Uint8Array[] = [];
  let open: Field | undefined;
  const close = (): string => (open?.repeated ? ']' : '');
  for (const end = input.position + length; input.position < end; ) {
    const head = protobuf.Reader.create(input.peek(maxHeadBytes));
    const tag = head.uint32();
    const hasLength = (tag & 7) === lengthDelimited;
    const size = hasLength ? head.uint32() : 0;
    if (!hasLength) head.skip();
    const field = type.fieldsById[tag >>> 3]!;
    if (!field.repeated && size <= maxWholeBytes) {
      singles.push(input.take(head.pos + size));
      continue;
    }
    yield field === open ? ',' : `${open ? `${close()},` : '{'}"${field.name}":${field.repeated ? '[' : ''}`;
    open = field;
    input.take(head.pos);
    if (field.resolvedType instanceof protobuf.Type) yield* textsOf(field.resolvedType, input, size);
    else yield JSON.stringify(input.take(size).toString(field.type === 'bytes' ? 'base64' : 'utf8'));
  }
  const rest = toJson(type, singles);
  yield open ? close() + (rest === '{}' ? '}' : `,${rest.slice(1)}`) : rest;
}

/** The JSON of a message between two texts, in pieces of about `maxWholeBytes`, or of one value. */
export function* jsonPieces(type: Type, message: Pieces, before: string, after: string): Generator<Uint8Array> {
  let text = before;
  for (const next of textsOf(type, new Cursor(message), lengthOf(message))) {
    text += next;
    if (text.length < maxWholeBytes) continue;
    yield Buffer.from(text);
    text = '';
  }
  yield Buffer.from(text + after);
}
