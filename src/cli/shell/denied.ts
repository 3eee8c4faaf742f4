/** Names the keys of a denied command. The node's reply omits them, and cannot change because programs rely on it. */
import { commandNamed } from '../../execution/commands/table/lookup.js';
import { atomicClauses, commands, messages } from '../../shared/protocol/commands.js';
import { keysIn } from '../../shared/protocol/redis-keys.js';
import { parseJson } from '../display/json.js';
import { quoted } from '../display/words.js';
import { wordsOf } from './typed.js';

const maxNamedKeys = 8;
const clauses = [...atomicClauses.conditions, ...atomicClauses.effects].map((usage) => usage.split(' '));

/** Names the keys behind a key-permission error. Undefined for other replies, or a command without keys. */
export function deniedKeys(keys: readonly string[], reply: string | undefined): string | undefined {
  const names = [...new Set(keys)];
  if (reply !== messages.mayNotUseKey || names.length === 0) return undefined;
  const keysPhrase = names.length === 1 ? 'the key' : 'at least one of the keys';
  const moreKeysNote = names.length > maxNamedKeys ? ` and ${names.length - maxNamedKeys} more` : '';
  return `this user lacks a permission for ${keysPhrase} ${names.slice(0, maxNamedKeys).map(quoted).join(', ')}${moreKeysNote}`;
}

export function keysOfLine(line: string, which: 'all' | 'written' = 'all'): readonly string[] {
  const [name = '', ...args] = argsOf(line);
  const { keys: position, needs } = commands.find((command) => command.name === name.toUpperCase()) ?? {};
  if (position === undefined) {
    const specs = commandNamed(name)?.keys.filter(({ flags }) => which === 'all' || !flags.startsWith('RO'));
    return keysIn(specs ?? [], [name, ...args]);
  }
  if (which === 'written' && (needs === 'read' || needs === 'list' || needs === 'commit')) return [];
  if (position === 'first') return args.slice(0, 1);
  if (position === 'second') return args.slice(1, 2);
  if (position === 'pairs') return args.filter((_, at) => at % 2 === 0);
  if (position !== 'clauses') return position === 'all' ? args : [];
  const keys: string[] = [];
  for (let at = 0; at + 1 < args.length; ) {
    if (which === 'all' || !/^IF/i.test(args[at]!)) keys.push(args[at + 1]!);
    at += clauses.find(([clause]) => clause === args[at]!.toUpperCase())?.length ?? args.length;
  }
  return keys;
}

const argsOf = (line: string): string[] =>
  wordsOf(line).map((word) => (word[0] === '"' ? String(parseJson(word) ?? word) : word));
