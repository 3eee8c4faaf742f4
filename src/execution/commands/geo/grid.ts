/**
 * Positions as scores. A grid of level n has 2^n columns and rows, and the number of a cell interleaves the bits of
 * both. A score is a cell of level 26, so each larger cell is one range of scores.
 *
 * Scores travel to and from Redis, so the order of floating-point operations here must not change.
 */

/** A geographic position, in degrees. */
export type Point = readonly [longitude: number, latitude: number];

export const finestLevel = 26;
export const maxLongitude = 180;
/** The latitude limit of the Web Mercator projection. */
export const maxLatitude = 85.05112878;

/** The column or row of a coordinate on an axis from `-max` to `max`. `max` itself lies just beyond the last one. */
export const indexAt = (degrees: number, max: number, level: number): number =>
  Math.floor(((degrees + max) / (2 * max)) * 2 ** level);

/** The coordinate in degrees at which a grid column or row begins. */
export const edgeOf = (index: number, max: number, level: number): number => (index / 2 ** level) * (2 * max) - max;

/** Moves bit i to bit 2i. */
function spreadBits(index: number): number {
  let sum = 0;
  for (let rest = index, weight = 1; rest > 0; rest >>>= 1, weight *= 4) sum += (rest & 1) * weight;
  return sum;
}

/** Moves bit 2i of a 32-bit word to bit i. */
function evenBits(word: number): number {
  let bits = 0;
  for (let i = 0; i < 16; i++) bits |= (word >>> i) & (1 << i);
  return bits;
}

export const cellNumber = (column: number, row: number): number => 2 * spreadBits(column) + spreadBits(row);

export const scoreAt = ([longitude, latitude]: Point): number =>
  cellNumber(indexAt(longitude, maxLongitude, finestLevel), indexAt(latitude, maxLatitude, finestLevel));

/** The centre of a score's cell. ZADD can store any score, of which the low 64 bits count. */
export function pointOf(score: number): Point {
  const low = Math.trunc(score);
  const high = Math.floor(low / 2 ** 32);
  const centre = (shift: number, max: number): number => {
    const index = evenBits(high >>> shift) * 2 ** 16 + evenBits(low >>> shift);
    return Math.min((edgeOf(index, max, finestLevel) + edgeOf(index + 1, max, finestLevel)) / 2, max);
  };
  return [centre(1, maxLongitude), centre(0, maxLatitude)];
}

const alphabet = '0123456789bcdefghjkmnpqrstuvwxyz';

/** The standard geohash, whose grid reaches the poles. A score fills ten characters, and Redis appends a zero. */
export function geohashOf([longitude, latitude]: Point): string {
  const cell = cellNumber(indexAt(longitude, maxLongitude, 25), indexAt(latitude, 90, 25));
  return `${Array.from({ length: 10 }, (_, i) => alphabet[Math.floor(cell / 32 ** (9 - i)) % 32]).join('')}0`;
}
