import type { Dice } from '../../core/store/dice.js';
import { compressed, payloadOf, samples } from '../../execution/commands/rdb/samples.js';
import { filled, type Generator, key, nth, perhaps, sameShape, unordered } from './generator.js';

const bodies = samples.filter(([, , version]) => version === undefined).map(([body]) => body);
/** No length ends within the footer, which Redis would take for data (docs/reference/rdb.md). */
const broken = ['\0\x30a', '\x01\0', '\x02\x02\x01a\x01a', '\x63', `\0${compressed(1, 300)}`];

function payload(dice: Dice): string {
  const body = dice.of(...(dice.once(6) ? broken : bodies));
  return dice.once(8) ? dice.of('', `x${payloadOf(body)}`, payloadOf(body, 99)) : payloadOf(body, dice.of(6, 10));
}

const option = (dice: Dice) =>
  dice.once(4) ? ['ABSTTL'] : [dice.of('IDLETIME', 'freq'), dice.of('0', '5', '256', '-1', 'x')];
const copying = `local payload = redis.call('dump', KEYS[1])
return payload and redis.call('restore', KEYS[2], 0, payload, 'replace')`;

export const dumps: Generator = {
  fill: (dice) => [
    ...filled(dice, dice.of('rpush', 'sadd'), (n) => [nth(n)], ['a']),
    ...filled(dice, dice.of('hset', 'zadd'), (n) => [`${n / 4}`, nth(n)], ['b']),
  ],
  commands: {
    dump: (dice) => [key(dice)],
    restore: (dice) => [
      key(dice),
      dice.of('0', '0', '0', '5000000', '5000000', '-1', 'x'),
      payload(dice),
      ...(dice.once(4) ? [] : ['REPLACE']),
      ...perhaps(dice, () => dice.many(1, 2, () => option(dice)).flat()),
    ],
    get: (dice) => [key(dice)],
    ttl: (dice) => [key(dice)],
    lrange: (dice) => [key(dice), '0', '-1'],
    smembers: (dice) => [key(dice)],
    hgetall: (dice) => [key(dice)],
    zrange: (dice) => [key(dice), '0', '-1', 'WITHSCORES'],
    xrange: (dice) => [key(dice), '-', '+'],
  },
  checks: [(dice) => ['eval', copying, '2', key(dice), key(dice)]],
  comparisons: { dump: sameShape, smembers: unordered(1), hgetall: unordered(2) },
};
