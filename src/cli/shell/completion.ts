/** Tab completion and argument hints, derived from the command table. */
import { atomicClauses, type Command } from '../../shared/protocol/commands.js';
import { lineCommands } from '../../shared/protocol/line-commands.js';
import { historyFormOf, historyForms } from '../history/forms.js';
import { cliCommands, familyNames } from './help.js';

const clauses = [...atomicClauses.conditions, ...atomicClauses.effects];
const commandNames = [...lineCommands, ...cliCommands].map(({ name }) => name);

export function commandOf(word: string): Command | undefined {
  return lineCommands.find((command) => command.name === word.toUpperCase());
}

export interface Completions {
  /** The candidate completions, each with a trailing space. */
  readonly choices: readonly string[];
  /** True if `choices` is truncated. */
  readonly hasMore?: boolean;
  /** The common prefix of all choices. It replaces the word being completed. */
  readonly common: string;
}

/** The longest beginning that all texts share. It never ends within a surrogate pair. */
export function commonPrefix([first = '', ...others]: readonly string[]): string {
  let sharedPrefix = '';
  for (const char of first) {
    if (!others.every((other) => other.startsWith(char, sharedPrefix.length))) break;
    sharedPrefix += char;
  }
  return sharedPrefix;
}

/** The words of a line as they were typed. The last one is under the cursor: it may be empty, or have an open quote. */
function wordsOf(line: string): string[] {
  const words: string[] = line.match(/"(?:[^"\\]|\\.?)*(?:"\S*)?|'[^']*(?:'\S*)?|\S+/g) ?? [];
  return words.length > 0 && line.endsWith(words.at(-1)!) ? words : [...words, ''];
}

/** Lines longer than this are assumed to be pasted data, and are not completed. */
const maxCompletedChars = 4_096;

/** Returns the line's last word and its command or option completions, or `key` if a key belongs there. */
export function complete(line: string): [word: string, found: Completions | 'key'] {
  if (line.length > maxCompletedChars) return ['', { choices: [], common: '' }];
  const [first = '', ...typedArgs] = wordsOf(line);
  const word = typedArgs.pop() ?? first;
  const name = line.trimStart() === first ? undefined : first.toUpperCase();
  const form = historyFormOf(first, typedArgs);
  const usage = (form ?? commandOf(first))?.usage ?? '';
  const argumentKind = name === undefined ? 'other' : nextArgumentKind(name, usage, typedArgs.slice(form ? 1 : 0));
  let names: readonly string[] = [];
  if (name === undefined) names = commandNames;
  else if (name === 'HELP') names = typedArgs.length > 0 ? [] : [...commandNames, ...familyNames];
  else if (name === 'ATOMIC') names = clauseNames(typedArgs);
  else if (name === 'HISTORY' && typedArgs.length === 0) names = [...new Set(historyForms.map(({ verb }) => verb))];
  else if (word !== '' && argumentKind !== 'key') names = optionNames(usage);
  // The completion keeps the case that the user types in.
  const isLower = word !== '' && word === word.toLowerCase();
  const choices = names
    .filter((one) => one.toUpperCase().startsWith(word.toUpperCase()))
    .map((one) => `${isLower ? one.toLowerCase() : one} `);
  if (choices.length === 0 && argumentKind !== 'other') return [word, 'key'];
  const common = commonPrefix(choices);
  return [word, { choices, common: common.length > word.length ? common : word }];
}

const keyWord = /^\[?(?:key\d?|newkey|prefix|from|to|source|destination|src|dst|(?:dest|source)key)\b/;

/** Whether the next argument after `typedArgs` is a key. After a variadic key list, the answer is `maybe key`. */
function nextArgumentKind(name: string, usage: string, typedArgs: readonly string[]): 'key' | 'maybe key' | 'other' {
  if (name === 'ATOMIC')
    return typedArgs.length > 0 && clauseNames(typedArgs.slice(0, -1)).length > 0 ? 'key' : 'other';
  const parts = usageWords(usage);
  if (parts.includes('STREAMS')) return typedArgs.some((word) => /^streams$/i.test(word)) ? 'key' : 'other';
  if (keyWord.test(parts[typedArgs.length] ?? '') && !parts[typedArgs.length]!.includes('...')) return 'key';
  const keyListAt = parts.findIndex((part, at) =>
    part === '...' ? keyWord.test(parts[at - 1]!) : /^\[key .*\.{3}/.test(part),
  );
  return keyListAt >= 0 && typedArgs.length >= keyListAt ? 'maybe key' : 'other';
}

/** The names of the clauses of ATOMIC, if one can follow these words. */
function clauseNames(words: readonly string[]): string[] {
  const usages = clauses.map((usage) => usage.split(' '));
  let at = 0;
  while (at < words.length) at += usages.find(([name]) => name === words[at]!.toUpperCase())?.length ?? Infinity;
  return at === words.length ? usages.map(([name]) => name!) : [];
}

/** The arguments that `line` still lacks, in the notation of the command's usage. */
export function hint(line: string): string {
  const text = line.trimStart();
  const words = text.split(/[ \t]+/);
  const command = commandOf(words[0] ?? '');
  if (!command || command.usage === '' || text.includes('"')) return '';
  const endsWithSpace = /[ \t]$/.test(text);
  const form = historyFormOf(words[0], words.slice(1));
  if (form) words.shift();
  const typedArgCount = words.length - 1 - (endsWithSpace ? 1 : 0);
  if (typedArgCount >= command.max) return '';
  const typedArgs = new Set(words.slice(1).map((word) => word.toUpperCase()));
  const missingArgs = usageWords((form ?? command).usage).filter((word, position) => {
    const names = optionNames(word);
    return names.length === 0 ? position >= typedArgCount : !names.some((name) => typedArgs.has(name));
  });
  return missingArgs.length === 0 ? '' : `${endsWithSpace ? '' : ' '}${missingArgs.join(' ')}`;
}

/** The names of the options in a group such as `[EX s|PX ms]`. Options can follow the other arguments in any order. */
function optionNames(word: string): string[] {
  return word.match(/\b[A-Z]{2,}\b/g) ?? [];
}

/** Splits a usage at blanks, but not within brackets: `[prefix] [LIMIT n]` has two parts. */
function usageWords(usage: string): string[] {
  return usage.match(/\[[^\]]*\]|\S+/g) ?? [];
}
