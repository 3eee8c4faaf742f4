/** The geo commands. They work on sorted sets whose scores are positions (grid.ts). */
import { addCost } from '../../budget/deferred-cost.js';
import { type Command, type Family, syntaxError } from '../arguments.js';
import type { Collection } from '../collections/collection.js';
import { ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { SCORE_BYTES, scoreBytes, scoreIn } from '../numbers/scores.js';
import { double, nullArray, type Reply } from '../replies/reply.js';
import { addMember, type Result } from '../sets.js';
import { openSorted, sortedSetCommands, store } from '../sorted-sets.js';
import { distanceBetween, distanceWithin, type Shape, scoreRanges } from './areas.js';
import { geohashOf, type Point, pointOf, scoreAt } from './grid.js';
import {
  parsePoint,
  parseQuery,
  positionOf,
  type Query,
  type Syntax,
  showFixed,
  sourceAt,
  unitNamed,
} from './query.js';

/** The cost of converting one position, in budget steps. */
const pointCost = 16;

const showPoint = (point: Point, limit: ReplyLimit): Reply =>
  point.map((degrees) => double(limit.add(showFixed(degrees, 17).replace(/\.?0+$/, ''))));

const geoadd: Command = (keyspace, args, isReplyUsed) => {
  const options = new Set<string>();
  let at = 2;
  while (/^(NX|XX|CH)$/i.test(args[at] ?? '')) options.add(args[at++]!.toUpperCase());
  if ((args.length - at) % 3 !== 0 || (options.has('NX') && options.has('XX'))) return syntaxError;
  const zaddArgs = ['zadd', args[1]!, ...options];
  for (; at < args.length; at += 3) {
    addCost(pointCost);
    zaddArgs.push(String(scoreAt(parsePoint(args, at))), args[at + 2]!);
  }
  return sortedSetCommands.zadd!(keyspace, zaddArgs, isReplyUsed);
};

/** Implements GEOPOS and GEOHASH. */
function positionCommand(show: (point: Point, limit: ReplyLimit) => Reply, absentReply: Reply): Command {
  return (keyspace, args) => {
    const set = openSorted(keyspace, args[1]!);
    const limit = new ReplyLimit('ask for fewer members');
    return args.slice(2).map((member) => {
      addCost(2 * pointCost);
      const point = positionOf(set, member);
      return point ? show(point, limit) : absentReply;
    });
  };
}

function geodist(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length > 5) return syntaxError;
  const unit = unitNamed(args[4] ?? 'm');
  const set = openSorted(keyspace, args[1]!);
  const [from, to] = [positionOf(set, args[2]!), positionOf(set, args[3]!)];
  return from && to ? showFixed(distanceBetween(from, to) / unit, 4) : null;
}

// Searches

interface Match {
  readonly member: string;
  readonly score: number;
  /** The distance from the centre, in the search's unit. */
  readonly distance: number;
}

function* matchesIn({ main }: Collection, shape: Shape, centre: Point): Generator<Match> {
  for (const [from, to] of scoreRanges(shape, centre)) {
    for (const { key } of main.entries(main.rank(scoreBytes(from)), main.rank(scoreBytes(to)))) {
      addCost(pointCost);
      const score = scoreIn(key);
      const metres = distanceWithin(shape, centre, pointOf(score));
      if (metres !== undefined) yield { member: key.slice(SCORE_BYTES), score, distance: metres / shape.unit };
    }
  }
}

/** Collects and sorts the matches. With COUNT, at most twice that many are held in memory. */
function select(set: Collection, { given, shape, centre, order, count = Number.POSITIVE_INFINITY }: Query): Match[] {
  const takesAny = given.has('ANY');
  const sign = order ?? (given.has('COUNT') && !takesAny ? 1 : 0);
  const sortAndLimit = (matches: Match[]): Match[] => {
    if (sign === 0) return matches;
    addCost(8 * matches.length);
    return matches.sort((a, b) => sign * (a.distance - b.distance)).slice(0, count);
  };
  let matches: Match[] = [];
  for (const match of matchesIn(set, shape!, centre!)) {
    matches.push(match);
    if (takesAny && matches.length === count) break;
    if (matches.length === 2 * count) matches = sortAndLimit(matches);
  }
  return sortAndLimit(matches);
}

function showMatches(matches: readonly Match[], { given }: Query): Reply {
  const limit = new ReplyLimit('use COUNT, or a smaller area', matches.length);
  return matches.map(({ member, score, distance }) => {
    const replyItems: Reply[] = [limit.add(member)];
    if (given.has('WITHDIST')) replyItems.push(limit.add(showFixed(distance, 4)));
    if (given.has('WITHHASH')) replyItems.push(Math.trunc(score));
    if (given.has('WITHCOORD')) replyItems.push(showPoint(pointOf(score), limit));
    addCost(pointCost * (replyItems.length - 1));
    return replyItems.length === 1 ? member : replyItems;
  });
}

function search(syntax: Syntax): Command {
  return (keyspace, args) => {
    const set = openSorted(keyspace, args[sourceAt(syntax)]!);
    const query = parseQuery(syntax, args, set);
    const matches = set.exists ? select(set, query) : [];
    if (query.destination === undefined) return showMatches(matches, query);
    const result: Result = new Map();
    for (const { member, score, distance } of matches)
      addMember(result, member, query.storesDistances ? distance : score);
    return store(keyspace, query.destination, result, syntax.area === 'options' ? 'geosearchstore' : 'georadiusstore');
  };
}

export const geoCommands: Family = {
  geoadd,
  geopos: positionCommand(showPoint, nullArray),
  geohash: positionCommand((point, limit) => limit.add(geohashOf(point)), null),
  geodist,
  geosearch: search({ area: 'options', stores: false }),
  geosearchstore: search({ area: 'options', stores: true }),
  georadius: search({ area: 'point', stores: true }),
  georadius_ro: search({ area: 'point', stores: false }),
  georadiusbymember: search({ area: 'member', stores: true }),
  georadiusbymember_ro: search({ area: 'member', stores: false }),
};
