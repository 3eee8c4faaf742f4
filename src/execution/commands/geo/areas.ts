/**
 * Distances on a sphere, and the cells (grid.ts) that a search reads: that of its centre and up to eight around it.
 * The choice and order of cells are those of Redis, because they decide the order of a reply that is not sorted.
 */
import { cellNumber, edgeOf, finestLevel, indexAt, maxLatitude, maxLongitude, type Point } from './grid.js';

/** A circle or a box. Lengths are in metres. */
export interface Shape {
  readonly isBox: boolean;
  readonly halfWidth: number;
  readonly halfHeight: number;
  /** Metres per unit, for the unit that the client uses for sizes and distances. */
  readonly unit: number;
}

const earthRadius = 6372797.560856;
const halfEquator = 20037726.37;
const radiansPerDegree = Math.PI / 180;

const meridianDistance = (from: number, to: number): number =>
  earthRadius * Math.abs(to * radiansPerDegree - from * radiansPerDegree);

/** The distance in metres, by the haversine formula. */
export function distanceBetween(from: Point, to: Point): number {
  const east = Math.sin((to[0] * radiansPerDegree - from[0] * radiansPerDegree) / 2);
  if (east === 0) return meridianDistance(from[1], to[1]);
  const north = Math.sin((to[1] * radiansPerDegree - from[1] * radiansPerDegree) / 2);
  const haversine =
    north * north + Math.cos(from[1] * radiansPerDegree) * Math.cos(to[1] * radiansPerDegree) * east * east;
  // Clamp the value, because rounding can push it above 1 for antipodal points.
  return 2 * earthRadius * Math.asin(Math.sqrt(Math.min(haversine, 1)));
}

/** The distance of a point from the centre, or undefined if it is outside the shape. */
export function distanceWithin({ isBox, halfWidth, halfHeight }: Shape, centre: Point, point: Point) {
  if (isBox && meridianDistance(point[1], centre[1]) > halfHeight) return undefined;
  if (isBox && distanceBetween(point, [centre[0], point[1]]) > halfWidth) return undefined;
  const distance = distanceBetween(centre, point);
  return isBox || distance <= halfWidth ? distance : undefined;
}

/** Returns the grid level whose cells are about as large as the shape. Cells get narrower towards the poles. */
function levelFor({ isBox, halfWidth, halfHeight }: Shape, latitude: number): number {
  const radius = isBox ? Math.hypot(halfWidth, halfHeight) : halfWidth;
  if (radius === 0) return finestLevel;
  let level = -1 - Number(Math.abs(latitude) > 66) - Number(Math.abs(latitude) > 80);
  for (let size = radius; size < halfEquator && level < finestLevel; size *= 2) level++;
  return Math.max(level, 1);
}

/**
 * Finds the grid column or row of `middle`, and its two neighbours. A neighbour that is more than `reachDegrees`
 * degrees away is undefined.
 */
function bandOf(middle: number, reachDegrees: number, max: number, level: number) {
  const count = 2 ** level;
  const centreIndex = indexAt(middle, max, level);
  const [before, after] = [(centreIndex + count - 1) % count, (centreIndex + 1) % count];
  const edge = (index: number): number => edgeOf(index, max, level);
  return {
    own: centreIndex,
    before: level > 1 && edge(centreIndex) < middle - reachDegrees ? undefined : before,
    after: level > 1 && edge(centreIndex + 1) > middle + reachDegrees ? undefined : after,
    isTooNarrow: edge(before) > middle - reachDegrees || edge(after + 1) < middle + reachDegrees,
  };
}

/** Disjoint ranges `from` ≤ score < `to` that cover a shape. */
export function scoreRanges(shape: Shape, [longitude, latitude]: Point): (readonly [from: number, to: number])[] {
  const north = shape.halfHeight / earthRadius / radiansPerDegree;
  const east =
    shape.halfWidth / earthRadius / Math.cos((Math.abs(latitude) + north) * radiansPerDegree) / radiansPerDegree;
  const bandsAt = (level: number) =>
    [bandOf(longitude, east, maxLongitude, level), bandOf(latitude, north, maxLatitude, level)] as const;
  let level = levelFor(shape, latitude);
  if (level > 1 && bandsAt(level).some(({ isTooNarrow }) => isTooNarrow)) level--;
  const [x, y] = bandsAt(level);
  const rows = [y.own, y.after, y.before];
  const cells = [
    ...rows.map((row) => [x.own, row]),
    ...rows.flatMap((row) => [x.after, x.before].map((column) => [column, row])),
  ].flatMap(([column, row]) => (column === undefined || row === undefined ? [] : cellNumber(column, row)));
  const scoresPerCell = 4 ** (finestLevel - level);
  return Array.from(new Set(cells), (cell) => [cell * scoresPerCell, (cell + 1) * scoresPerCell]);
}
