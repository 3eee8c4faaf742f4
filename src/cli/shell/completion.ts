/** Completes command names and shows hints, from the command table. */
import { atomicClauses, type Command } from '../../protocol/commands.js';
import { lineCommands } from '../../protocol/line-commands.js';

const clauses = [...atomicClauses.conditions, ...atomicClauses.effects];

export function commandOf(word: string): Command | undefined {
  return lineCommands.find((command) => command.name === word.toUpperCase());
}

/**
 * The completer for readline: returns the possible completions of the word under the cursor, and the word. It completes
 * commands and options, not keys.
 */
export function complete(line: string): [string[], string] {
  const words = line.trimStart().split(/[ \t]+/);
  const word = words.at(-1) ?? '';
  const first = words[0] ?? '';
  let choices: readonly string[] = [];
  if (words.length === 1 || (words.length === 2 && first.toUpperCase() === 'HELP'))
    choices = lineCommands.map((c) => c.name);
  else if (first.toUpperCase() === 'ATOMIC') choices = clauseNames(words.slice(1, -1));
  else if (word !== '') choices = optionNames(commandOf(first)?.usage ?? '');
  const found = choices.filter((choice) => choice.startsWith(word.toUpperCase()));
  // The completion keeps the case that the user types in.
  const lower = word !== '' && word === word.toLowerCase();
  return [found.map((choice) => `${lower ? choice.toLowerCase() : choice} `), word];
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
  const blank = /[ \t]$/.test(text);
  const typed = words.length - 1 - (blank ? 1 : 0);
  if (typed >= command.max) return '';
  const given = new Set(words.slice(1).map((word) => word.toUpperCase()));
  const missing = usageWords(command.usage).filter((word, position) => {
    const names = optionNames(word);
    return names.length === 0 ? position >= typed : !names.some((name) => given.has(name));
  });
  return missing.length === 0 ? '' : `${blank ? '' : ' '}${missing.join(' ')}`;
}

/** The names of the options in a group such as `[EX s|PX ms]`. Options can follow the other arguments in any order. */
function optionNames(word: string): string[] {
  return word.match(/\b[A-Z]{2,}\b/g) ?? [];
}

/** Splits a usage at blanks, but not within brackets: `[prefix] [LIMIT n]` has two parts. */
function usageWords(usage: string): string[] {
  return usage.match(/\[[^\]]*\]|\S+/g) ?? [];
}
