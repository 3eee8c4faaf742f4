/**
 * Checks a command against the permissions of a user. Every path goes through `refusal`: commands alone and in
 * transactions, on both protocols (assembly/front/permissions.ts), and those that scripts call.
 *
 * The command table says what each command needs (`Need`). A user has permissions by category, and by prefix of keys
 * and channels.
 *
 * The function reads words where they are, in the memory of the kernel, and makes no object.
 */
import { atomicClauses, type Command, commands } from './commands.js';
import { Access, demands, type Need } from './needs.js';
import { redisCommands } from './redis-commands.js';
import { allKeys, firstKey, isName, type KeySpec, lastKey, oneKey, secondKey, type WordReader } from './redis-keys.js';
import { sentinelChannels } from './sentinel.js';

export interface Rule {
  readonly access: number;
  readonly prefix: Uint8Array;
}

export interface Permissions {
  readonly categories: number;
  readonly rules: readonly Rule[];
}

/** Why a command is refused; 0: it is not. */
export const Refusal = { none: 0, login: 1, command: 2, key: 3, channel: 4, listing: 5 } as const;
export type Refusal = (typeof Refusal)[keyof typeof Refusal];

/** Words of a command: `table` has an address and a length for each, from `at` on, and `bytes` has their bytes. */
export interface Words {
  readonly bytes: Uint8Array;
  readonly table: Uint32Array;
  readonly at: number;
  readonly count: number;
}

const MANY = 0xffff;
type Places = readonly Pick<KeySpec, 'place'>[];
const oneWord: Places = [{ place: oneKey }];
const allWords: Places = [{ place: allKeys }];
const secondWord: Places = [{ place: secondKey }];
/** Commands of the line protocol that take any number of words take keys. The key of COMMIT follows IFVALUE. */
const lineKeys = ({ max, needs }: Command): Places =>
  max === MANY ? allWords : needs === 'commit' ? secondWord : oneWord;

/**
 * Whether the user may carry out a command of the line protocol, by its code. `permissions`: undefined before a log-in.
 */
export function refusalOfLine(permissions: Permissions | undefined, code: number, words: Words): Refusal {
  const command = commands[code - 1]!;
  return refusal(permissions, command.needs, lineKeys(command), words);
}

/** Whether the user may carry out a command of RESP, by its place in the table. */
export function refusalOfResp(permissions: Permissions | undefined, place: number, words: Words): Refusal {
  const command = redisCommands[place]!;
  return refusal(permissions, command.needs, command.keys, words);
}

function refusal(permissions: Permissions | undefined, need: Need, keys: Places, words: Words): Refusal {
  const { category, access } = demands[need];
  if (category === 0) return Refusal.none;
  if (permissions === undefined) return Refusal.login;
  if ((permissions.categories & category) === 0) return Refusal.command;
  if (access.length === 0) return Refusal.none;
  if (need === 'flush') return permissions.rules.some(writesAll) ? Refusal.none : Refusal.key;
  if (need === 'list') return mayList(permissions, words) ? Refusal.none : Refusal.listing;
  if (need === 'range') return mayRange(permissions, words) ? Refusal.none : Refusal.listing;
  if (need === 'atomic') return mayUseClauses(permissions, words) ? Refusal.none : Refusal.key;
  if (need === 'publish' || need === 'subscribe')
    return mayUseChannels(permissions, need, words) ? Refusal.none : Refusal.channel;
  const more = (need === 'set' && dependsOnOld(words)) || (need === 'score' && increments(words)) ? read : 0;
  for (let n = 0; n < keys.length; n++) {
    const { place } = keys[n]!;
    const wanted = access[Math.min(n, access.length - 1)]! | more;
    const first = firstKey(place, inMemory, words);
    const last = lastKey(place, inMemory, words, first);
    for (let i = first; i <= last; i += place.step) {
      const isAllowed = need === 'script' ? mayDeclare(permissions, words, i) : covers(permissions, wanted, words, i);
      if (!isAllowed) return Refusal.key;
    }
  }
  return Refusal.none;
}

function mayUseChannels(permissions: Permissions, need: 'publish' | 'subscribe', words: Words): boolean {
  if (need === 'publish') return covers(permissions, Access.channel, words, 1);
  for (let i = 1; i < words.count; i++)
    if (!covers(permissions, Access.channel, words, i) && !isForSentinel(words, i)) return false;
  return true;
}

const { read } = Access;

/** Every user that may subscribe at all may receive these channels, because no client can publish there. */
const sentinelNames = [...sentinelChannels].map((name) => Buffer.from(name));
const wildcard = Buffer.from('*');

const isWord = (words: Words, i: number, word: Uint8Array): boolean =>
  word.length === lengthOf(words, i) && hasPrefix(words, i, word);

const isOfSentinel = (words: Words, i: number): boolean => sentinelNames.some((name) => isWord(words, i, name));

/** Lettuce listens to Sentinel with `PSUBSCRIBE *`. The node sends it only the channels that its user may receive. */
const isForSentinel = (words: Words, i: number): boolean =>
  isOfSentinel(words, i) || (isWord(words, i, wildcard) && (words.bytes[startOf(words, 0)]! | 0x20) === 0x70);

const startOf = ({ table, at }: Words, i: number): number => table[at + 2 * i]! >>> 0;
const lengthOf = ({ table, at }: Words, i: number): number => table[at + 2 * i + 1]!;

const inMemory: WordReader<Words> = {
  count: (words) => words.count,
  length: lengthOf,
  byte: (words, i, at) => words.bytes[startOf(words, i) + at]!,
};

function hasPrefix(words: Words, i: number, prefix: Uint8Array): boolean {
  const { length } = prefix;
  if (lengthOf(words, i) < length) return false;
  const { bytes } = words;
  const start = startOf(words, i);
  for (let at = 0; at < length; at++) if (bytes[start + at] !== prefix[at]) return false;
  return true;
}

/** Whether rules give all of this access to the name in word `i`. */
function covers({ rules }: Permissions, access: number, words: Words, i: number): boolean {
  let missing = access;
  for (let r = 0; r < rules.length && missing !== 0; r++) {
    const rule = rules[r]!;
    if ((rule.access & missing) !== 0 && hasPrefix(words, i, rule.prefix)) missing &= ~rule.access;
  }
  return missing === 0;
}

/** SET with GET, IFEQ or IFNE: the reply depends on the old value. No other option begins with these letters. */
function dependsOnOld(words: Words): boolean {
  for (let i = 3; i < words.count; i++) {
    const letter = lengthOf(words, i) === 0 ? 0 : words.bytes[startOf(words, i)]! | 0x20;
    if (letter === 0x67 || letter === 0x69) return true;
  }
  return false;
}

/** ZADD with INCR answers the score. Options stand before the first score. */
function increments(words: Words): boolean {
  for (let i = 2; i < words.count; i++) {
    if (isName(inMemory, words, i, 'INCR')) return true;
    if (!scoreOptions.some((name) => isName(inMemory, words, i, name))) break;
  }
  return false;
}
const scoreOptions = ['NX', 'XX', 'GT', 'LT', 'CH'];

/** A key of a script. Redis asks for both accesses, but here a script may get a key that its user only reads. */
const mayDeclare = (permissions: Permissions, words: Words, i: number): boolean =>
  covers(permissions, read, words, i) || covers(permissions, Access.write, words, i);

const clausesOf = (usages: readonly string[], access: number) =>
  usages.map((usage) => usage.split(' ')).map(([name, ...rest]) => ({ name: name!, length: 1 + rest.length, access }));
const clauses = [...clausesOf(atomicClauses.conditions, read), ...clausesOf(atomicClauses.effects, Access.write)];

/** ATOMIC. The command itself refuses a word that is no clause, and a clause that lacks arguments. */
function mayUseClauses(permissions: Permissions, words: Words): boolean {
  for (let i = 1; i + 1 < words.count; ) {
    let found = 0;
    while (found < clauses.length && !isName(inMemory, words, i, clauses[found]!.name)) found++;
    const clause = clauses[found];
    if (clause === undefined) return true;
    if (!covers(permissions, clause.access, words, i + 1)) return false;
    i += clause.length;
  }
  return true;
}

const readsAll = ({ access, prefix }: Rule): boolean => (access & read) !== 0 && prefix.length === 0;

const writesAll = ({ access, prefix }: Rule): boolean => (access & Access.write) !== 0 && prefix.length === 0;

/** KEYS and COUNT. A prefix stands before the options of KEYS, which have two words each. */
function mayList(permissions: Permissions, words: Words): boolean {
  return words.count % 2 === 0 ? covers(permissions, read, words, 1) : permissions.rules.some(readsAll);
}

/** RANGE from to. Both ends are in the range of one prefix, of which the second is the end at most. */
function mayRange({ rules }: Permissions, words: Words): boolean {
  return rules.some((rule) => {
    if (readsAll(rule)) return true;
    if ((rule.access & read) === 0 || !hasPrefix(words, 1, rule.prefix)) return false;
    return hasPrefix(words, 2, rule.prefix) || isEnd(words, 2, rule.prefix);
  });
}

/** Whether word `i` is the prefix with its last byte one higher: the first key after all that have the prefix. */
function isEnd(words: Words, i: number, prefix: Uint8Array): boolean {
  const last = prefix.length - 1;
  if (lengthOf(words, i) !== prefix.length) return false;
  const start = startOf(words, i);
  for (let at = 0; at < last; at++) if (words.bytes[start + at] !== prefix[at]) return false;
  return words.bytes[start + last] === prefix[last]! + 1;
}

/** The category of a need, as a bit; 0: any client may run such commands. */
export const needCategory = (need: Need): number => demands[need].category;

/** Puts words of text together as `refusal` reads them. Their characters are bytes. */
export function wordsOf(words: readonly string[]): Words {
  const table = new Uint32Array(2 * words.length);
  let end = 0;
  for (const [i, word] of words.entries()) {
    table[2 * i] = end;
    table[2 * i + 1] = word.length;
    end += word.length;
  }
  return { bytes: Buffer.from(words.join(''), 'latin1'), table, at: 0, count: words.length };
}

/** Whether a client may receive the messages of this channel or pattern. */
export function mayHear(permissions: Permissions, name: string): boolean {
  const words = wordsOf([name]);
  return covers(permissions, Access.channel, words, 0) || isOfSentinel(words, 0);
}
