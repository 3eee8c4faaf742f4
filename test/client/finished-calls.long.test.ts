/** The memory that a client keeps for calls that have ended. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import { onOneNode } from './messaging/support.js';
import { together } from './transactions/support.js';

setFlagsFromString('--expose-gc');
const collect: () => void = runInNewContext('gc');

it('a pipeline that is never idle releases the replies of finished calls', () =>
  onOneNode(async ({ db, engine }) => {
    const callers = 16;
    const replies: WeakRef<object>[] = [];
    let keptReplies = Number.NaN;
    await db.set('key', 'x'.repeat(500_000));
    await together(callers, async () => {
      while (replies.length < 300) {
        const count = replies.push(new WeakRef((await engine.read(['GET', 'key'])) as Buffer));
        if (count !== 250) continue;
        collect();
        keptReplies = replies.filter((reply) => reply.deref()).length;
      }
    });
    expect(keptReplies).toBeLessThanOrEqual(3 * callers);
  }));
