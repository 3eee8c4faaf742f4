/** Tells what the user probably meant, if a reply shows that the command did something else. */
import { quoted } from '../display/words.js';

const transaction = 'here a transaction is BEGIN, its commands, then COMMIT or ROLLBACK';
const messages =
  'subscriptions need a client of Redis, such as redis-cli; to follow keys, use CHANGES, or distributed watch PREFIX in a shell';
const watching =
  'here BEGIN watches every key that the transaction reads: COMMIT fails if one has changed. To follow keys, use CHANGES';

/** For the commands that only clients of Redis have. */
const replacements: readonly (readonly [RegExp, string])[] = [
  [/^(?:MULTI|EXEC|DISCARD)$/, transaction],
  [/^(?:UN)?WATCH$/, watching],
  [/^[PS]?(?:UN)?SUBSCRIBE$|^MONITOR$/, messages],
];

/** `name`: that of the command in `line`, in upper case. */
export function adviceFor(name: string, line: string, reply: string): string | undefined {
  if (reply.startsWith('ERR syntax unknown command') && name !== 'HELP')
    return replacements.find(([names]) => names.test(name))?.[1];
  if (name === 'GET' && reply.startsWith('ERR wrong-type '))
    return 'HGETALL reads a hash, LRANGE a list, SMEMBERS a set, ZRANGE a sorted set, and XRANGE a stream';
  if (reply === '[]' && name === 'KEYS') return patternAdvice(/^\s*\S+\s+"?([^\s"]*)"?\s*$/.exec(line)?.[1] ?? '');
  if (!reply.startsWith('ERR syntax SET takes EX seconds ')) return undefined;
  const [, key, value = ''] = /^\s*set\s+(\S+)\s+([^\s"].*\S)/i.exec(line) ?? [];
  const hasOptions = /\s(?:ex|px|nx|xx)(?:\s|$)/i.test(value);
  return value === '' || hasOptions ? undefined : `a value with blanks needs quotes: SET ${key} ${quoted(value)}`;
}

function patternAdvice(word: string): string | undefined {
  const wildcard = word.search(/[*?]/);
  if (wildcard < 0) return undefined;
  const prefix = word.slice(0, wildcard);
  const listing = prefix === '' ? 'KEYS alone lists all keys' : `use KEYS ${prefix}`;
  return `KEYS takes a prefix, not a pattern: ${word === `${prefix}*` ? listing : `use SCAN 0 MATCH ${word}`}`;
}
