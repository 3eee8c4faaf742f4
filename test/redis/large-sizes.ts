/** Counts the large sizes that the random commands have reached, based on the requests and the replies of Redis. */
import type { Words } from './generators/generator.js';
import { MIB } from './generators/large.js';

/** A command with its reply. For a relaying script, the arguments are those of the relayed command. */
interface Call {
  readonly words: Words;
  readonly reply: string;
}

const hasWord = (words: Words, bytes: number): boolean => words.some((word) => word.length > bytes);
const isNamed = ({ words }: Call, pattern: RegExp): boolean => pattern.test(words[0]!);
/** The reply if that is a number, or the number of its elements. */
const countOf = ({ reply }: Call): number => Number(/^[:*~%](\d+)/.exec(reply)?.[1] ?? 0);

const kinds: Readonly<Record<string, (call: Call) => boolean>> = {
  'argument above 1 MiB': ({ words }) => hasWord(words, MIB),
  'argument above 8 MiB': ({ words }) => hasWord(words, 8 * MIB),
  'reply above 1 MiB': ({ reply }) => reply.length > MIB,
  'reply above 8 MiB': ({ reply }) => reply.length > 8 * MIB,
  'edit of a string above 1 MiB': (one) => isNamed(one, /^(append|setrange)$/) && countOf(one) > MIB,
  'reply of over 10,000 elements': (one) => one.reply[0] !== ':' && countOf(one) > 10_000,
  'collection of over 100,000 elements': (one) => isNamed(one, /^([lr]push|hset|[sz]add)$/) && countOf(one) > 100_000,
  'trim of over 2,000 elements': (one) => isNamed(one, /^(xtrim|zremrangeby\w+)$/) && countOf(one) > 2_000,
  'store or sort of over 10,000 elements': (one) => isNamed(one, /store$|^sort/) && countOf(one) > 10_000,
};

export class LargeSizes {
  /** For each kind: the number of commands in total, in MULTI and in scripts. */
  readonly counts = Object.fromEntries(Object.keys(kinds).map((kind) => [kind, { all: 0, multi: 0, script: 0 }]));

  note(call: Call, isInMulti: boolean, isInScript: boolean): void {
    for (const [kind, count] of Object.entries(this.counts)) {
      if (!kinds[kind]!(call)) continue;
      count.all++;
      if (isInMulti) count.multi++;
      if (isInScript) count.script++;
    }
  }
}
