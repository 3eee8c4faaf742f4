import { describe, expect, it } from 'vitest';
import {
  checkQueues,
  type QueueAnswer,
  type QueueCall,
  type QueueOperation,
} from '../../../../tools/sim/check/queues.js';

const key = 'a';
const push = (...elements: number[]): QueueCall => ({ kind: 'push', key, end: 'last', elements });
const pop: QueueCall = { kind: 'pop', key, end: 'first', count: 1 };
const count: QueueCall = { kind: 'count', key };
const expire: QueueCall = { kind: 'expire', key, deadline: 1 };

/** Without an answer, the outcome is unknown. */
const at = (invoked: number, call: QueueCall, answer?: QueueAnswer, returned = invoked + 0.5): QueueOperation => ({
  call,
  invoked,
  result: answer === undefined ? undefined : { answer, at: returned },
});
const three = at(0, push(1, 2, 3), 3);

describe('the checker of lists and sorted sets', () => {
  it.each<[string, QueueOperation[]]>([
    ['pops that overlap, in either order', [three, at(1, pop, [2], 3), at(2, pop, [1], 4)]],
    ['a wait that began before the push', [at(-5, pop, [1], 9), three]],
    ['an element lost to a pop of unknown outcome', [three, at(1, pop), at(2, pop, [2])]],
    ['a push of unknown outcome that comes late', [at(0, push(1)), at(1, count, 0), at(2, pop, [1])]],
    ['a sorted set', [at(0, { kind: 'add', key, elements: [7, 5] }, 2), at(1, pop, [5])]],
    ['a move', [three, at(1, { kind: 'move', key, to: 'b' }, [1]), at(2, { ...pop, key: 'b' }, [1])]],
    ['a string', [three, at(1, { kind: 'overwrite', key }, 'OK'), at(2, pop, 'wrong type')]],
    [
      'a deadline that moves with its value',
      [
        three,
        at(1, expire, 1),
        at(2, { kind: 'rename', key, to: 'b' }, 'OK'),
        at(3, { ...expire, kind: 'pass' }),
        at(4, { ...count, key: 'b' }, 0),
      ],
    ],
  ])('accepts %s', (_, history) => {
    expect(() => checkQueues(history)).not.toThrow();
  });

  const first = at(1, pop, [2], 3);
  it.each<[string, QueueOperation[]]>([
    ['an element delivered twice', [three, at(1, pop, [1], 3), at(2, pop, [1], 4)]],
    ['two elements lost to one pop', [three, at(1, pop), at(2, pop, [3])]],
    ['an element lost to a later pop', [three, at(1, pop, [2]), at(2, pop)]],
    ['a wrong order', [three, at(1, pop, [2]), at(2, pop, [1])]],
    ['a pipeline in reverse', [three, first, { ...at(1, pop, [1], 3), follows: first }]],
    ['a wrong count', [three, at(1, count, 2)]],
    ['a timeout beside an element', [three, at(1, pop, [])]],
    ['an early expiry', [three, at(1, expire, 1), at(2, count, 0), at(3, { ...expire, kind: 'pass' })]],
  ])('rejects %s', (_, history) => {
    expect(() => checkQueues(history)).toThrow('no order of the operations explains');
  });
});
