/** What a family of commands gives to `node tools/redis-diff.mjs`, and the arguments that families share. */
import type { Dice } from '../../core/store/dice.js';
import { elementsOf } from '../replies.js';

export type Words = readonly string[];
/** The arguments of a command. */
export type Make = (dice: Dice) => Words;
/** Whether the reply of a node is as good as that of Redis, although their bytes differ. */
export type Comparison = (expected: string, got: string, words: Words) => boolean;

export interface Generator {
  /** The commands with which a case begins, on an empty database. */
  fill(dice: Dice): readonly Words[];
  /** The commands by name. A case also sends them in MULTI and scripts, and with an extra or missing argument. */
  readonly commands: Readonly<Record<string, Make>>;
  /** Whole commands that are sent as they are, such as scripts that check a random reply. */
  readonly checks?: readonly Make[];
  /** False for a command whose effect differs by chance or on purpose. */
  admits?(words: Words): boolean;
  /** False for a command that breaks a WATCH on only one of a node and Redis. */
  isWatched?(words: Words): boolean;
  /** By the name of a command in lower case. */
  readonly comparisons?: Readonly<Record<string, Comparison>>;
}

export const keys = ['a', 'b', 'c'] as const;
/** `text` holds a string, and `none` starts absent. */
export const key = (dice: Dice): string => (dice.once(10) ? dice.of('text', 'none') : dice.of('a', ...keys));
export const some = (dice: Dice, make: () => Words): Words => dice.many(1, 3, make).flat();
export const perhaps = (dice: Dice, make: () => Words): Words => (dice.once(2) ? make() : []);

const oddIntegers = ['9223372036854775807', '-9223372036854775807', '9223372036854775808', '007', '-0', '1.5', '', 'x'];
/** An index or a count. */
export const integer = (dice: Dice): string =>
  dice.once(10) ? dice.of(...oddIntegers) : String(dice.of(1, 1, -1) * dice.below(dice.of(3, 3, 12, 200, 1_500)));
/** The count of a random pick. Redis would make a reply of any length. */
export const pickCount = (dice: Dice): string => integer(dice).replace(/^-9\d{18}$/, '-9223372036854775808');

/** The nth element: a few are integers, and a few too long for a page. */
export const nth = (n: number): string =>
  n % 5 === 4 ? String(n - 50) : `m${n}`.padEnd(n % 97 === 11 ? 9_000 : n < 8 ? 0 : n % 60, '.');
export const element = (dice: Dice): string =>
  dice.once(12) ? dice.of('', '\x00', '\xff\xff', 'a\r\nb', '007') : nth(dice.below(dice.of(6, 6, 30, 1_200)));

/**
 * One command for each key that gets elements, from none to many pages of them. `make` gives the arguments for one
 * element.
 */
export function filled(dice: Dice, name: string, make: (n: number) => Words, names: Words = keys): readonly Words[] {
  return names.flatMap((one) => {
    const [size, step] = [dice.of(0, 1, 4, 4, 20, 127, 300, 1_200), dice.of(1, 1, 2, 7)];
    const elements = Array.from({ length: size }, (_, i) => make((i * step) % 1_201));
    return size === 0 ? [] : [[name, one, ...elements.flat()]];
  });
}

/** A numkeys argument followed by that many keys. */
export function countedKeys(dice: Dice): Words {
  const names = some(dice, () => [key(dice)]);
  return [dice.once(12) ? dice.of('0', '-1', '9', 'x') : String(names.length), ...names];
}

// Replies without a fixed order

const headOf = (reply: string): string => reply.slice(0, reply.indexOf('\n'));

/** The same elements in any order, taken in groups of `width`. */
export function unordered(width: number): Comparison {
  const sorted = (reply: string) => {
    const all = elementsOf(reply);
    const groups = all.flatMap((_, i) => (i % width === 0 ? [all.slice(i, i + width).join('')] : []));
    return all.length === 0 ? reply : headOf(reply) + groups.sort().join('');
  };
  return (expected, got) => sorted(expected) === sorted(got);
}

/** The same types and counts, with any texts and scores. */
export function sameShape(expected: string, got: string): boolean {
  const shape = (reply: string): string =>
    /^(\$\d|,)/.test(reply) ? reply[0]! : headOf(reply) + elementsOf(reply).map(shape).join('');
  return shape(expected) === shape(got);
}

const pattern = (dice: Dice): string => dice.of('*', 'm1*', '*1*', 'm?', '[^m]*', '', 'm\\2', '\xff*');

/** A scan that ends with its first page. */
export const wholeScan: Make = (dice) => [
  key(dice),
  dice.once(12) ? 'x' : '0',
  ...perhaps(dice, () => [dice.of('MATCH', 'match', 'MATCH', 'TYPE'), pattern(dice)]),
  'COUNT',
  dice.once(12) ? dice.of('0', 'x') : '100000',
];

export function samePage(same: Comparison): Comparison {
  return (expected, got, words) => {
    const [a, b] = [elementsOf(expected), elementsOf(got)];
    return a.length === 2 && a[0] === b[0] && same(a[1]!, b[1] ?? '', words);
  };
}

const scanScript = `local cursor, seen, all = '0', {}, {}
repeat
  local page = redis.call(ARGV[1], KEYS[1], cursor, 'COUNT', ARGV[2], 'MATCH', ARGV[3])
  for i = 1, #page[2], ARGV[1] == 'sscan' and 1 or 2 do seen[redis.sha1hex(page[2][i])] = true end
  cursor = page[1]
until cursor == '0'
for name in pairs(seen) do all[#all + 1] = name end
table.sort(all)
return {#all, redis.sha1hex(table.concat(all))}`;

/** Follows the cursors to the end, and replies with a digest of what it has seen. */
export const pagedScan =
  (name: string): Make =>
  (dice) => ['eval', scanScript, '1', dice.of(...keys), name, dice.of('7', '50', '400'), pattern(dice)];

const pickScript = `local picked, seen, known, distinct = redis.call(ARGV[1], KEYS[1], ARGV[3]), {}, 0, 0
for _, name in ipairs(picked) do
  local found = redis.call(ARGV[2], KEYS[1], name)
  if found and found ~= 0 then known = known + 1 end
  if not seen[name] and tonumber(ARGV[3]) > 0 then distinct = distinct + 1 end
  seen[name] = true
end
return {#picked, known, distinct}`;

/** Counts the random picks that `lookUp` finds, and those that are distinct. */
export const checkedPick =
  (name: string, lookUp: string): Make =>
  (dice) => ['eval', pickScript, '1', dice.of(...keys), name, lookUp, dice.of('1', '3', '19', '250', '-1', '-30')];
