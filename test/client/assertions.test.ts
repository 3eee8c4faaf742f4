import { expect, it, vi } from 'vitest';
import { Session } from '../../src/client/core/session.js';
import { withDb } from './simulated.js';

it('a broken invariant fails the open calls, and the client goes on', () =>
  withDb(async (db) => {
    await db.set('a', '0');
    const { next } = Session.prototype;
    const spy = vi.spyOn(Session.prototype, 'next').mockImplementation(function (this: Session) {
      const sequence = next.call(this);
      if (sequence === 3) this.lowest = 4;
      return sequence;
    });
    const outcomes = await Promise.allSettled([db.set('a', '1'), db.set('a', '2')]);
    spy.mockRestore();
    const reason = { code: 'protocol', message: expect.stringContaining('has fenced an open write') };
    expect(outcomes).toMatchObject([{ reason }, { reason }]);
    await db.set('b', '3');
    expect([await db.get('a'), await db.get('b')]).toEqual(['0', '3']);
  }));
