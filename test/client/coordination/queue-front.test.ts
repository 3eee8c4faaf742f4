/** Who is at the front of a lock's queue, as `leader`, `observe` and the warning of a nested call see it. */
import { expect, it } from 'vitest';
import { queuePrefix, stampedValue } from '../../../src/shared/protocol/lock-keys.js';
import { together } from '../transactions/support.js';
import { inCluster, tapped, track } from './support.js';

const oneNode = { nodes: 1 };

it('leader finds the oldest of many candidates that keep their random keys, as those of 0.9 do', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const keyAt = (at: number) => queuePrefix('a') + `${at}`.padStart(24, '0');
    await together(40, (at) => db.command('SET', keyAt(at), stampedValue(40 - at, `${at}`)));
    expect(await db.election('a').leader()).toEqual({ value: '39', token: 1 });
  }, oneNode));

it('a waiter sees a holder that has kept its random key', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const key = queuePrefix('a') + '0'.repeat(24);
    await db.command('SET', key, stampedValue(1, ''));
    const waiting = track(db.lock('a'));
    await cluster.sleep(1_000);
    expect(waiting.isSettled).toBe(false);
    await db.command('DEL', key);
    await cluster.until(() => waiting.isSettled);
  }, oneNode));

it('observe goes on after its reader has fallen behind the history of changes', () =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      const election = db.election('a');
      const first = await election.campaign('first');
      const leaders = tapped(cluster).db.election('a').observe();
      expect((await leaders.next()).value?.value).toBe('first');
      await first.release();
      await election.campaign('second');
      for (let at = 0; at < 20; at++) await db.set('filler', `${at}`.padEnd(500));
      expect((await leaders.next()).value?.value).toBe('second');
    },
    { ...oneNode, options: { changeRingBytes: 4_096 } },
  ));

it('a withLock that has ended causes no warning in a later wait', () =>
  inCluster(async (cluster) => {
    const { db, warnings } = tapped(cluster);
    await db.withLock('a', () => {});
    await tapped(cluster).db.lock('a');
    const waiting = track(db.lock('a'));
    await cluster.sleep(12_000);
    expect([waiting.isSettled, warnings]).toEqual([false, []]);
  }, oneNode));

it('callers take turns at a lock whose name leaves no room for a sorted key', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    let holders = 0;
    const work = async () => {
      holders++;
      await cluster.sleep(50);
      return holders--;
    };
    expect(await together(3, () => db.withLock('x'.repeat(65_506), work))).toEqual([1, 1, 1]);
  }, oneNode));
