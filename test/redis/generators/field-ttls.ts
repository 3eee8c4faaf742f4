/** The TTLs of hash fields, which need Redis 8. None ends during a case, unless it has passed when it is set. */
import type { Dice } from '../../core/store/dice.js';
import { elementsOf } from '../replies.js';
import {
  type Comparison,
  element,
  filled,
  type Generator,
  integer,
  key,
  keys,
  type Make,
  nth,
  perhaps,
  some,
  unordered,
  type Words,
} from './generator.js';

/** Read once, so that a seed gives the same commands each time. */
const startMs = Date.now();

const units = ['EX', 'PX', 'EXAT', 'PXAT'] as const;

function time(dice: Dice, unit: string): string {
  if (dice.once(5)) return dice.of('0', '0', '0', '-1', 'x', `${2 ** 46}`, '9223372036854775807');
  const ms = 1e10 + dice.below(1e6) * 1e4 + (unit.endsWith('AT') ? startMs : 0);
  return String(Math.floor(unit.startsWith('P') ? ms : ms / 1_000));
}

function listed(dice: Dice, value: () => Words = () => []): Words {
  const all = dice.many(1, 3, () => [element(dice), ...value()]);
  return [dice.of('FIELDS', 'fields'), dice.once(20) ? integer(dice) : String(all.length), ...all.flat()];
}

/** The fields, with options before and now and then after them. */
const around = (dice: Dice, option: () => Words, fields: Words): Words => [
  ...perhaps(dice, option),
  ...fields,
  ...(dice.once(6) ? (dice.once(6) ? listed(dice) : option()) : []),
];

function expiration(dice: Dice, timeless: string): Words {
  const unit = dice.of(...units);
  return dice.once(4) ? [timeless] : [unit, time(dice, unit)];
}

const expiring =
  (unit: string): Make =>
  (dice) => [key(dice), time(dice, unit), ...around(dice, () => [dice.of('NX', 'xx', 'GT', 'LT')], listed(dice))];
const plain: Make = (dice) => [key(dice), ...listed(dice)];

const within =
  (tolerance: number): Comparison =>
  (expected, got) => {
    const [a, b] = [expected, got].map((reply) => elementsOf(reply).map((one) => Number(one.slice(1))));
    const isClose = (one: number, i: number) => Math.abs(one - b![i]!) <= (one < 0 ? 0 : tolerance);
    return a!.length > 0 && a!.length === b!.length && a!.every(isClose);
  };

const copying = `local payload = redis.call('dump', KEYS[1])
return payload and redis.call('restore', KEYS[2], 0, payload, 'replace')`;

export const fieldTtls: Generator = {
  fill: (dice) => [
    ...filled(dice, 'hset', (n) => [nth(n), integer(dice)]),
    ...keys.map((one) => {
      const fields = dice.many(1, dice.of(3, 200), () => element(dice));
      return ['hexpire', one, time(dice, 'EX'), 'FIELDS', String(fields.length), ...fields];
    }),
  ],
  commands: {
    hexpire: expiring('EX'),
    hpexpire: expiring('PX'),
    hexpireat: expiring('EXAT'),
    hpexpireat: expiring('PXAT'),
    httl: plain,
    hpttl: plain,
    hexpiretime: plain,
    hpexpiretime: plain,
    hpersist: plain,
    hgetdel: plain,
    hgetex: (dice) => [key(dice), ...around(dice, () => expiration(dice, 'PERSIST'), listed(dice))],
    hsetex: (dice) => [
      key(dice),
      ...dice.many(0, dice.of(0, 1, 2), () => dice.of('FNX', 'fxx')),
      ...around(
        dice,
        () => expiration(dice, 'KEEPTTL'),
        listed(dice, () => [element(dice)]),
      ),
    ],
    hset: (dice) => [key(dice), ...some(dice, () => [element(dice), integer(dice)])],
    hincrby: (dice) => [key(dice), element(dice), '1'],
    hdel: (dice) => [key(dice), element(dice)],
    hgetall: (dice) => [key(dice)],
  },
  checks: [(dice) => ['eval', copying, '2', key(dice), key(dice)]],
  comparisons: {
    httl: within(5),
    hpttl: within(5_000),
    hexpiretime: within(5),
    hpexpiretime: within(5_000),
    hgetall: unordered(2),
  },
};
