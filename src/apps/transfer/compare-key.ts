/**
 * Compares one key of Redis with its copy, a page at a time. Lists and streams are read side by side. The elements of
 * the other collections are looked up in the copy, and then the lengths must agree: so neither their order nor
 * duplicates from a scan matter.
 */
import { sameCounters } from '../../execution/commands/hyperloglog.js';
import { Failure, type RespValue } from '../../shared/protocol/resp-client.js';
import { type Ask, type FieldTtls, lengthCommands, partsOf, skipReasonFor } from './collections.js';
import { displayKey } from './import-stats.js';
import { MAX_TTL_MS, SHIFT_MS, shiftedAfter } from './position.js';
import { type Args, isCollectionType, type Part, type Row, reasons, type Section } from './source.js';
import { StreamIds } from './stream-ids.js';

/** What one side has where the two differ: a text, or a date in ms. */
export type ObservedValue = string | number;

export interface Mismatch {
  readonly kind: 'missing' | 'extra' | 'different';
  /** A description of the first difference. */
  readonly what: string;
  readonly seen: readonly [source: ObservedValue, copy: ObservedValue];
}

/** Differences to tolerate, because a correctly replicated copy can have them. */
export interface Allowances {
  /** Ignores delivery counts, because Redis does not replicate the re-reading of a pending entry. */
  readonly deliveryCounts?: boolean;
  /** Ignores consumers without pending entries, because Redis does not replicate the empty reads that create them. */
  readonly idleConsumers?: boolean;
  /** Allows a shifted expiry date (position.ts) to be later than in Redis, because TTLs pause in short outages. */
  readonly laterShiftedDates?: boolean;
  /** Allows tiny score differences, because the cluster computes STOREDIST itself and rounds differently. */
  readonly roundedDistances?: boolean;
  /** Ignores pending ids of deleted stream entries, because the user has accepted their loss. */
  readonly deletedPending?: boolean;
}

export interface Pair {
  readonly source: Ask;
  readonly copy: Ask;
  readonly fieldTtls: FieldTtls;
  /** Whether the copy's expiry dates may be shifted into the future (position.ts). */
  readonly isShifted: boolean;
  readonly toleranceMs: number;
  readonly allows?: Allowances | undefined;
}

const chunkBytes = 256 * 1024;
/** Score tolerance: 1 mm if the unit is km. A relative one would equate adjacent geohashes or timestamps. */
const maxRounding = 1e-6;
const neverExpires = Number.POSITIVE_INFINITY;
/** TTLs above this count as equal, because imports cap very long TTLs. */
const maxComparedTtlMs = 0.95 * MAX_TTL_MS;
/** The key was deleted or replaced between two commands. */
const keyChanged = new Failure('ERR no such key');

const differs = (what: string, ...seen: Mismatch['seen']): Mismatch => ({ kind: 'different', what, seen });
const dateOf = (ttlMs: number): number => (ttlMs < 0 ? neverExpires : Date.now() + ttlMs);
const scoreOf = (text: string): number => Number(text.replace('inf', 'Infinity'));

async function call<T extends RespValue>(ask: Ask, ...args: Args): Promise<T> {
  const reply = await ask(args);
  if (reply instanceof Failure) throw reply;
  return reply as T;
}

const askBoth = <T extends RespValue>({ source, copy }: Pair, ...args: Args): Promise<[T, T]> =>
  Promise.all([call<T>(source, ...args), call<T>(copy, ...args)]);

/** Compares one key. Resolves to undefined if both sides agree. Rejects with a Failure if a command is refused. */
export async function compareKey(pair: Pair, key: string): Promise<Mismatch | undefined> {
  const [types, ttls] = await Promise.all([askBoth<string>(pair, 'TYPE', key), askBoth<number>(pair, 'PTTL', key)]);
  const [type, copyType] = types;
  if (type !== copyType) {
    if (copyType === 'none') return { kind: 'missing', what: type, seen: types };
    // An expired copy is not an extra key: Redis hides an expired key at once, but may replicate its deletion later.
    if (type === 'none' && realDate(pair, dateOf(ttls[1])) <= Date.now()) return undefined;
    if (type === 'none') return { kind: 'extra', what: copyType, seen: types };
    return differs(`the type: ${type} in Redis, ${copyType} here`, ...types);
  }
  const ttlMismatch = compareDates(pair, 'the TTL', dateOf(ttls[0]), dateOf(ttls[1]));
  try {
    return (await compareValues(pair, key, type)) ?? ttlMismatch;
  } catch (error) {
    if (skipReasonFor(error) !== reasons.gone) throw error;
    return differs('it was deleted or replaced while being read', '', '');
  }
}

async function compareValues(pair: Pair, key: string, type: string): Promise<Mismatch | undefined> {
  if (type === 'string') return compareStrings(pair, key);
  if (!isCollectionType(type)) return undefined;
  if (type === 'list' || type === 'stream') return compareInOrder(pair, key, type);
  const [elementMismatch, lengths] = await Promise.all([
    lookUpAll(pair, key, type),
    askBoth<number>(pair, lengthCommands[type], key),
  ]);
  if (elementMismatch || lengths[0] === lengths[1]) return elementMismatch;
  return differs(`the length: ${lengths[0]} in Redis, ${lengths[1]} here`, `${lengths[0]}`, `${lengths[1]}`);
}

const realDate = ({ isShifted }: Pair, storedDateMs: number): number =>
  isShifted && storedDateMs > shiftedAfter() ? storedDateMs - SHIFT_MS : storedDateMs;

function compareDates(pair: Pair, what: string, date: number, storedDateMs: number): Mismatch | undefined {
  if (date === storedDateMs) return undefined;
  const now = Date.now();
  const copy = realDate(pair, storedDateMs);
  if (pair.allows?.laterShiftedDates && copy !== storedDateMs && copy > date) return undefined;
  const areBothFarFuture = [date, copy].every((one) => one !== neverExpires && one > now + maxComparedTtlMs);
  if (areBothFarFuture || Math.abs(date - copy) <= pair.toleranceMs) return undefined;
  const ttlText = (one: number): string => (one === neverExpires ? 'none' : `${Math.round((one - now) / 1_000)} s`);
  return differs(`${what}: ${ttlText(date)} in Redis, ${ttlText(copy)} here`, date, copy);
}

async function compareStrings(pair: Pair, key: string): Promise<Mismatch | undefined> {
  for (let at = 0; ; at += chunkBytes) {
    const [one, copy] = await askBoth<string>(pair, 'GETRANGE', key, `${at}`, `${at + chunkBytes - 1}`);
    if (one !== copy && !(at === 0 && sameCounters(one, copy))) return differs('the value', one, copy);
    if (one.length < chunkBytes) return undefined;
  }
}

async function* partsIn(ask: Ask, key: string, type: Part['type'], dates?: FieldTtls): AsyncGenerator<Part> {
  for await (const part of partsOf(ask, { key, type, expiresMs: undefined }, dates)) {
    if ('skipped' in part)
      throw part.skipped === reasons.denied ? new Failure(`NOPERM for ${displayKey(key)}`) : keyChanged;
    yield part;
  }
}

async function lookUpAll(pair: Pair, key: string, type: 'hash' | 'set' | 'zset'): Promise<Mismatch | undefined> {
  const lookUp = { hash: lookUpFields, set: lookUpMembers, zset: lookUpScores }[type];
  for await (const { rows } of partsIn(pair.source, key, type, pair.fieldTtls)) {
    const mismatch = await lookUp(pair, key, rows);
    if (mismatch) return mismatch;
  }
  return undefined;
}

const namesOf = (rows: readonly Row[]): Args => rows.map(([name]) => name!);
const missingElement = (noun: string, name: string): Mismatch =>
  differs(`the ${noun} ${displayKey(name)} is missing`, name, name);

async function lookUpMembers({ copy }: Pair, key: string, rows: readonly Row[]): Promise<Mismatch | undefined> {
  const at = (await call<number[]>(copy, 'SMISMEMBER', key, ...namesOf(rows))).indexOf(0);
  return at < 0 ? undefined : missingElement('member', rows[at]![0]!);
}

async function lookUpScores({ copy, allows }: Pair, key: string, rows: readonly Row[]): Promise<Mismatch | undefined> {
  for (const [i, copyValue] of (await call<(string | null)[]>(copy, 'ZMSCORE', key, ...namesOf(rows))).entries()) {
    const [member, score] = rows[i] as [string, string];
    if (copyValue === null) return missingElement('member', member);
    const [one, other] = [scoreOf(score), scoreOf(copyValue)];
    if (one !== other && !(allows?.roundedDistances && Math.abs(one - other) <= maxRounding))
      return differs(`the score of ${displayKey(member)}: ${score} in Redis, ${copyValue} here`, score, copyValue);
  }
  return undefined;
}

async function lookUpFields(pair: Pair, key: string, rows: readonly Row[]): Promise<Mismatch | undefined> {
  const [values, ttls] = await Promise.all([
    call<(string | null)[]>(pair.copy, 'HMGET', key, ...namesOf(rows)),
    call<number[]>(pair.copy, 'HPTTL', key, 'FIELDS', `${rows.length}`, ...namesOf(rows)),
  ]);
  for (const [i, copyValue] of values.entries()) {
    const [field, value, date] = rows[i] as [string, string, string?];
    if (copyValue === null) return missingElement('field', field);
    if (copyValue !== value) return differs(`the value of the field ${displayKey(field)}`, value, copyValue);
    const [one, copy] = [Number(date ?? neverExpires), dateOf(ttls[i]!)];
    const mismatch = one !== copy && compareDates(pair, `the TTL of the field ${displayKey(field)}`, one, copy);
    if (mismatch) return mismatch;
  }
  return undefined;
}

/** Per stream section: a row's description, and the values to compare (not idle time or entries-read). */
const streamRows: Readonly<Record<Section, (row: Row) => readonly [name: string, words: Row]>> = {
  value: (row) => [`the entry ${row[0]}`, row],
  ids: (row) => ['the last id, or the counts of the stream', row],
  groups: (row) => [`the group ${displayKey(row[0]!)}`, row.slice(0, 2)],
  consumers: (row) => [`the consumer ${displayKey(row[1]!)} of the group ${displayKey(row[0]!)}`, row],
  pending: (row) => [`the pending entry ${row[2]} of the group ${displayKey(row[0]!)}`, row.slice(0, 3)],
};

async function* rowsIn(ask: Ask, key: string, type: 'list' | 'stream', allows: Allowances = {}) {
  let index = 0;
  const ids = type === 'stream' && allows.deletedPending ? new StreamIds() : undefined;
  for await (const { section, rows } of partsIn(ask, key, type)) {
    if (section === 'consumers' && allows.idleConsumers) continue;
    if (section === 'value' && rows.length > 0) ids?.add(rows);
    for (const row of rows) {
      if (section === 'pending' && ids && !ids.has(row[2]!)) continue;
      const [name, args] = type === 'list' ? [`the element ${index++}`, row] : streamRows[section](row);
      yield { section, name, words: args };
      // The delivery count is a separate row, because Redis does not replicate every increment of it.
      if (section === 'pending' && !allows.deliveryCounts)
        yield { section, name: `the delivery count of ${name}`, words: row.slice(4) };
    }
  }
}

async function compareInOrder(pair: Pair, key: string, type: 'list' | 'stream'): Promise<Mismatch | undefined> {
  const [rows, copyRows] = [rowsIn(pair.source, key, type, pair.allows), rowsIn(pair.copy, key, type, pair.allows)];
  for (;;) {
    const [{ value: one }, { value: copy }] = await Promise.all([rows.next(), copyRows.next()]);
    if (!one && !copy) return undefined;
    // Redis before 7.0 reports only the first value of the `ids` row.
    const args = one?.section === 'ids' ? copy?.words.slice(0, one.words.length) : copy?.words;
    const hasSameShape = one && one.section === copy?.section && one.words.length === args?.length;
    if (hasSameShape && one.words.every((arg, i) => arg === args[i])) continue;
    const mismatchText = `${one?.name ?? 'the end'} in Redis, ${copy?.name ?? 'the end'} here`;
    return differs(one && one.name === copy?.name ? one.name : mismatchText, `${one?.words}`, `${args}`);
  }
}
