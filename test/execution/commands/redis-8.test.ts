/** Commands of Redis 8. `node tools/redis-diff.mjs` compares them with a real one, which CI lacks. */
import { expect, it } from 'vitest';
import { Queues } from './collections/queues.js';

const dialogues = {
  MSETEX: `MSETEX 2 a 1 b 2 NX EX 100 => (integer) 1
    MSETEX 2 a 3 c 4 XX => (integer) 0
    MSETEX 1 b 5 KEEPTTL => (integer) 1
    MGET a b c => ["1","5",null]
    PERSIST b => (integer) 1`,
  BITOP: `MSET x g y Ea z A => OK
    BITOP DIFF diff x y z => (integer) 2
    BITOP DIFF1 diff1 x y z => (integer) 2
    BITOP ANDOR andor x y z => (integer) 2
    BITOP ONE one x y z => (integer) 2
    MGET diff diff1 andor one => ${JSON.stringify(['"\0', '\0a', 'E\0', '"a'])}`,
  'XDELEX and XACKDEL': `XADD s 1 f v => "1-0"
    XADD s 2 f v => "2-0"
    XGROUP CREATE s g 2 => OK
    XGROUP CREATE s h 2 => OK
    XCLAIM s g me 0 1 2 FORCE JUSTID => ["1-0","2-0"]
    XCLAIM s h me 0 2 FORCE JUSTID => ["2-0"]
    XACKDEL s g ACKED IDS 3 1 2 3 => [1,2,-1]
    XDELEX s DELREF IDS 2 1 2 => [-1,1]
    XACK s h 2 => (integer) 0`,
};

it.each(Object.entries(dialogues))('%s', async (name, dialogue) => {
  const cluster = await Queues.start(name);
  for (const [line, reply] of dialogue.split('\n').map((step) => step.trim().split(' => ')))
    expect(await cluster.ask(cluster.node(2), line!), line).toBe(reply);
});
