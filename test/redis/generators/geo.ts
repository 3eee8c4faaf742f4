import type { Dice } from '../../core/store/dice.js';
import { filled, type Generator, integer, key, keys, type Make, perhaps, some, type Words } from './generator.js';

/** A city, both sides of the date line, the origin, and high latitudes. */
const places = [
  [13.4, 52.5],
  [179.99, -17],
  [-179.99, -17],
  [0, 0],
  [20, 70],
  [-60, -84],
];

/** Hardly two members are equally far from a third, whose order Redis leaves open. */
function near(dice: Dice): Words {
  const reach = dice.of(0.05, 1, 30, 180);
  return dice.of(...places).map((middle, axis) => {
    const degrees = middle + reach * (dice.below(2_000_000) / 1_000_000 - 1);
    return String(degrees % (axis === 0 ? 180 : 85));
  });
}

const odd = (dice: Dice): string => dice.of('181', '-200.5', '1e30', 'inf', '-inf', 'nan', '', 'x');
const point: Make = (dice) => (dice.once(15) ? near(dice).with(dice.below(2), odd(dice)) : near(dice));
const corner: Make = (dice) => [dice.of('180', '-180', '0'), dice.of('85.05112878', '-85.05112878', '0')];
const member = (dice: Dice): string => `m${dice.below(dice.of(1, 4, 30))}`;
const members: Make = (dice) => [key(dice), ...some(dice, () => [member(dice)])];
const unit = (dice: Dice): string => (dice.once(30) ? 'yd' : dice.of('m', 'km', 'KM', 'mi', 'ft'));
const length = (dice: Dice): string => (dice.once(20) ? odd(dice) : String(dice.below(dice.of(9, 300, 5_000, 50_000))));
const radius: Make = (dice) => [length(dice), unit(dice)];

const limits: Make = (dice) => [
  ...perhaps(dice, () => [dice.of('ASC', 'desc')]),
  ...perhaps(dice, () => ['COUNT', dice.of('1', '5', integer(dice)), ...perhaps(dice, () => ['ANY'])]),
];
const options: Make = (dice) => [
  ...limits(dice),
  ...dice.many(0, 3, () => (dice.once(20) ? 'ANY' : dice.of('WITHDIST', 'withhash', 'WITHCOORD'))),
];
const storing: Make = (dice) =>
  dice.once(2)
    ? options(dice)
    : [...dice.of(limits, options)(dice), ...some(dice, () => dice.of(['STORE', key(dice)], ['STOREDIST', 'far']))];

const mostlyOnce = (dice: Dice, make: () => Words): Words => (dice.once(10) ? dice.many(0, 2, make).flat() : make());
const area: Make = (dice) => [
  ...mostlyOnce(dice, () => dice.of(['FROMMEMBER', member(dice)], ['FROMLONLAT', ...point(dice)])),
  ...mostlyOnce(dice, () => dice.of(['BYRADIUS', ...radius(dice)], ['BYBOX', length(dice), ...radius(dice)])),
];

/** The last digits of a sine depend on the maths library, so stored distances are compared to 8 digits. */
const distances = `local all = redis.call('zrange', 'far', 0, -1, 'WITHSCORES')
for i = 2, #all, 2 do all[i] = string.format('%.8g', all[i]) end
return all`;

export const geo: Generator = {
  fill: (dice) => filled(dice, 'geoadd', (n) => [...near(dice), `m${n}`]),
  commands: {
    geoadd: (dice) => [
      key(dice),
      ...dice.many(0, 2, () => dice.of('NX', 'xx', 'CH')),
      ...some(dice, () => [...point(dice), member(dice)]),
    ],
    geopos: members,
    geohash: members,
    geodist: (dice) => [key(dice), member(dice), member(dice), ...perhaps(dice, () => [unit(dice)])],
    geosearch: (dice) => [key(dice), ...area(dice), ...options(dice)],
    geosearchstore: (dice) => [key(dice), key(dice), ...area(dice), ...dice.of(limits, limits, options)(dice)],
    georadius: (dice) => [key(dice), ...point(dice), ...radius(dice), ...storing(dice)],
    georadius_ro: (dice) => [key(dice), ...dice.of(point, corner)(dice), ...radius(dice), ...options(dice)],
    georadiusbymember: (dice) => [key(dice), member(dice), ...radius(dice), ...storing(dice)],
    georadiusbymember_ro: (dice) => [key(dice), member(dice), ...radius(dice), ...dice.of(options, storing)(dice)],
  },
  checks: [
    (dice) => ['zrange', key(dice), '0', '-1', 'WITHSCORES'],
    (dice) => ['geoadd', dice.of(...keys), ...corner(dice), 'm0'],
    (dice) => ['zadd', dice.of(...keys), dice.of('1.5', '0', '1e17'), 'm0'],
    (dice) => ['geosearchstore', 'far', key(dice), ...area(dice), 'STOREDIST'],
    () => ['eval', distances, '0'],
  ],
};
