/** Parses the arguments of geo commands. Errors are thrown as Failures, and checked in the same order as in Redis. */
import { fixed } from '../../lua/format.js';
import { syntaxError } from '../arguments.js';
import type { Collection } from '../collections/collection.js';
import { integer } from '../elements.js';
import { scoreIn } from '../numbers/scores.js';
import { CodedFailure, Failure } from '../replies/reply.js';
import { notFloat, score } from '../sorted-sets.js';
import type { Shape } from './areas.js';
import { maxLatitude, maxLongitude, type Point, pointOf } from './grid.js';

/** Formats a number like C's `%.*f`. */
export const showFixed = (number: number, places: number): string =>
  (number < 0 || Object.is(number, -0) ? '-' : '') +
  (Number.isFinite(number) ? fixed(Math.abs(number), places) : 'inf');

export function parsePoint(args: readonly string[], at: number): Point {
  const point = [score(args[at]!, notFloat), score(args[at + 1]!, notFloat)] as const;
  if (Math.abs(point[0]) <= maxLongitude && Math.abs(point[1]) <= maxLatitude) return point;
  throw new Failure(`ERR invalid longitude,latitude pair ${point.map((one) => showFixed(one, 6)).join(',')}`);
}

export function positionOf({ side }: Collection, member: string): Point | undefined {
  const bytes = side.get(member);
  return bytes === undefined ? undefined : pointOf(scoreIn(bytes));
}

const units: ReadonlyMap<string, number> = new Map(Object.entries({ m: 1, km: 1_000, ft: 0.3048, mi: 1609.34 }));

/** Returns the length of the named unit in metres. */
export function unitNamed(arg: string): number {
  const unit = units.get(arg.toLowerCase());
  if (unit === undefined) throw new CodedFailure('failed', 'ERR unsupported unit provided. please use M, KM, FT, MI');
  return unit;
}

const badRadius = new Failure('ERR need numeric radius');
const badWidth = new Failure('ERR need numeric width');
const badHeight = new Failure('ERR need numeric height');

function parseCircle(args: readonly string[], at: number): Shape {
  const radius = score(args[at]!, badRadius);
  if (radius < 0) throw new Failure('ERR radius cannot be negative');
  const unit = unitNamed(args[at + 1]!);
  return { isBox: false, halfWidth: radius * unit, halfHeight: radius * unit, unit };
}

function parseBox(args: readonly string[], at: number): Shape {
  const [width, height] = [score(args[at]!, badWidth), score(args[at + 1]!, badHeight)];
  if (width < 0 || height < 0) throw new Failure('ERR height or width cannot be negative');
  const unit = unitNamed(args[at + 2]!);
  return { isBox: true, halfWidth: (width / 2) * unit, halfHeight: (height / 2) * unit, unit };
}

function centreAt(set: Collection, member: string): Point | undefined {
  const centre = positionOf(set, member);
  if (!centre && set.exists) throw new Failure('ERR could not decode requested zset member');
  return centre;
}

export interface Query {
  /** The names of the options that were given. */
  readonly given: Set<string>;
  /** Centre and shape are defined if the key exists. */
  centre?: Point | undefined;
  shape?: Shape;
  order?: 1 | -1;
  count?: number;
  destination?: string;
  storesDistances?: boolean;
}

/** The argument layout of a search command. */
export interface Syntax {
  /** How the search area is given: as a point or member followed by a radius, or through options. */
  readonly area: 'point' | 'member' | 'options';
  readonly stores: boolean;
}

export const sourceAt = ({ area, stores }: Syntax): number => (area === 'options' && stores ? 2 : 1);

interface Option {
  /** The number of arguments that the option takes. */
  readonly length: number;
  readonly excludes?: string;
  readonly read?: (args: readonly string[], at: number, set: Collection) => Partial<Query>;
}
type Options = Readonly<Record<string, Option>>;

function parseCount(arg: string): number {
  const count = integer(arg);
  if (count <= 0) throw new Failure('ERR COUNT must be > 0');
  return count;
}

const detailOptions = ['WITHDIST', 'WITHHASH', 'WITHCOORD'] as const;

const commonOptions: Options = {
  ...Object.fromEntries([...detailOptions, 'ANY'].map((name) => [name, { length: 0 }])),
  ASC: { length: 0, read: () => ({ order: 1 }) },
  DESC: { length: 0, read: () => ({ order: -1 }) },
  COUNT: { length: 1, read: (args, at) => ({ count: parseCount(args[at]!) }) },
};
/**
 * Keep these argument counts in sync with src/shared/protocol/redis-keys.ts, which uses them to find the destination
 * key.
 */
const radiusStoreOptions: Options = {
  ...commonOptions,
  STORE: { length: 1, read: (args, at) => ({ destination: args[at]!, storesDistances: false }) },
  STOREDIST: { length: 1, read: (args, at) => ({ destination: args[at]!, storesDistances: true }) },
};
const searchOptions: Options = {
  ...commonOptions,
  FROMMEMBER: { length: 1, excludes: 'FROMLONLAT', read: (args, at, set) => ({ centre: centreAt(set, args[at]!) }) },
  FROMLONLAT: { length: 2, excludes: 'FROMMEMBER', read: (args, at) => ({ centre: parsePoint(args, at) }) },
  BYRADIUS: { length: 2, excludes: 'BYBOX', read: (args, at) => ({ shape: parseCircle(args, at) }) },
  BYBOX: { length: 3, excludes: 'BYRADIUS', read: (args, at) => ({ shape: parseBox(args, at) }) },
};
const searchStoreOptions: Options = {
  ...searchOptions,
  STOREDIST: { length: 0, read: () => ({ storesDistances: true }) },
};

/** Parses the positional arguments. Also returns the index of the first option, and the allowed options. */
function parsePositional(
  { area, stores }: Syntax,
  args: readonly string[],
  set: Collection,
): [Partial<Query>, number, Options] {
  if (area === 'options') return stores ? [{ destination: args[1]! }, 3, searchStoreOptions] : [{}, 2, searchOptions];
  const options = stores ? radiusStoreOptions : commonOptions;
  if (area === 'point') return [{ centre: parsePoint(args, 2), shape: parseCircle(args, 4) }, 6, options];
  return [set.exists ? { centre: centreAt(set, args[2]!), shape: parseCircle(args, 3) } : {}, 5, options];
}

export function parseQuery(syntax: Syntax, args: readonly string[], set: Collection): Query {
  const [positionalFields, firstOptionAt, options] = parsePositional(syntax, args, set);
  const given = new Set<string>();
  const query: Query = { given, ...positionalFields };
  for (let at = firstOptionAt; at < args.length; ) {
    const name = args[at++]!.toUpperCase();
    const option = options[name];
    if (!option || at + option.length > args.length || given.has(option.excludes ?? '')) throw syntaxError;
    given.add(name);
    Object.assign(query, option.read?.(args, at, set));
    at += option.length;
  }
  const isSearch = syntax.area === 'options';
  if (query.destination !== undefined && detailOptions.some((name) => given.has(name))) {
    const storeFormName = isSearch ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS';
    throw new Failure(`ERR ${storeFormName} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`);
  }
  if (isSearch && !given.has('FROMMEMBER') && !given.has('FROMLONLAT'))
    throw new Failure(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${args[0]}`);
  if (isSearch && !query.shape)
    throw new Failure(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${args[0]}`);
  if (given.has('ANY') && !query.count) throw new Failure('ERR the ANY argument requires COUNT argument');
  return query;
}
