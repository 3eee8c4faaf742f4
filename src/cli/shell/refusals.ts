/**
 * Finds the lines that would do something other than what their author meant.
 *
 * The CLI does not send such a line. It also ends a script or a paste there, and at a line that `mustSucceed` and
 * fails, because what follows may be no command at all, or may be meant for another database.
 */
import { lineCommands } from '../../shared/protocol/line-commands.js';
import { cliCommands } from './help.js';
import { aliases } from './multi.js';
import { nameOf, wordsOf } from './typed.js';

export const commandNames = [...[...lineCommands, ...cliCommands].map(({ name }) => name), ...aliases.keys()];

const knownNames: ReadonlySet<string> = new Set(commandNames);
const firstWord = /^[ \t]*("?)([\w-]+)\1(?=[ \t\r]|$)/;
/** A storage command of memcached, whose next line is a value. */
const memcachedWrite = /^(?:set|append|cas) \S+ \d+ -?\d+ \d+/;
/** A key of memcached has up to 250 bytes. */
const maxStartBytes = 320;

/** Whether the line is a SELECT, or begins with no known command. A newer node may know it, so the node decides. */
export function mustSucceed(line: Buffer): boolean {
  const start = line.toString('latin1', 0, maxStartBytes);
  if (memcachedWrite.test(start)) return true;
  return nameOf(start) === 'SELECT' || !knownNames.has(firstWord.exec(start)?.[2]?.toUpperCase() ?? '');
}

/** Any white space counts, because some keyboards type a no-break space after `#`. */
const loneHash = /^(?!")(?:.*\s)?#(?:\s|$)/s;

/** The reply to a command that has a comment after it, whose words would become arguments. */
export function commentRefusal(line: string): string | undefined {
  const words = wordsOf(line);
  const isSort = /^SORT(?:_RO)?$/.test(nameOf(line));
  const isComment = (word: string, at: number) => loneHash.test(word) && !(isSort && /^"?get"?$/i.test(words[at - 1]!));
  return words.some(isComment)
    ? 'ERR syntax a comment needs a line of its own; if # is an argument, write it as "#"'
    : undefined;
}

/** Whether typed text has lost characters: U+FFFD stands for a pasted control character, or for invalid UTF-8. */
export const isGarbled = (line: string): boolean => line.includes('\ufffd');

const garbledReply =
  'ERR syntax the command has a control character, or text that is not UTF-8, so it was not sent; ' +
  'set the terminal to UTF-8, or write an escape in double quotes, such as "\\u001b" or "\\ufffd"';

/** The reply to a line from the prompt or the web page's console, if it must not be sent. */
export const typedRefusal = (line: string): string | undefined =>
  isGarbled(line) ? garbledReply : commentRefusal(line);
