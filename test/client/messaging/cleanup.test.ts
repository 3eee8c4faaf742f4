/** What workers and pops leave behind when they end, or lose a race. */
import { expect, it, vi } from 'vitest';
import { collect, track } from '../coordination/support.js';
import { together } from '../transactions/support.js';
import { onOneNode } from './support.js';

const oneDelivery = { group: 'g', claimAfterMs: 200, deadLetter: { key: 'dead', maxDeliveries: 1 } };

it('a loop that is left during a repeat lets another loop take the next one', () =>
  onOneNode(async ({ db }, cluster) => {
    const ids = await together(2, () => db.xadd('s', { n: '0' }));
    await db.command('XGROUP', 'CREATE', 's', 'g', '$');
    await db.command('XCLAIM', 's', 'g', 'gone', 0, ...ids, 'FORCE', 'IDLE', 5_000, 'RETRYCOUNT', 2, 'JUSTID');
    const options = { group: 'g', claimAfterMs: 1_000 };
    const first = db.consume('s', options);
    await first.next();
    const second = track(db.consume('s', options).next());
    await cluster.sleep(100);
    expect(second.isSettled).toBe(false);
    await first.return!();
    await cluster.sleep(700);
    expect(second.value?.value.id).toBe(ids[1]);
  }));

it('an entry that is acknowledged just before its move does not become a dead letter', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    const id = await db.xadd('s', { n: '0' });
    const [write, acks] = [engine.write.bind(engine), [] as Promise<number>[]];
    vi.spyOn(engine, 'write').mockImplementation((args, options) => {
      if (args[0] === 'EVAL') acks.push(db.xack('s', 'g', [id]));
      return write(args, options);
    });
    collect(db.consume('s', oneDelivery));
    await cluster.sleep(1_000);
    expect([await Promise.all(acks), await db.command('XLEN', 'dead')]).toEqual([[1], 0]);
  }));

it('dead letters stay in the space of their stream', () =>
  onOneNode(async ({ db }, cluster) => {
    const space = db.space<number>('app/');
    await space.xadd('s', { n: 0 });
    collect(space.consume('s', oneDelivery));
    await cluster.sleep(1_000);
    expect(await db.command('XLEN', 'app/dead')).toBe(1);
  }));

it('a pop that is aborted in flight, and finds its element gone, ends at once with a definite error', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    await db.rpush('l', ['a']);
    const [write, stop] = [engine.write.bind(engine), new AbortController()];
    vi.spyOn(engine, 'write').mockImplementationOnce((args, options) => {
      stop.abort();
      return write(['DEL', 'l']).then(() => write(args, options));
    });
    const pop = track(db.blmove('l', 'm', 'left', 'right', { signal: stop.signal }));
    await cluster.sleep(500);
    expect(pop.error).toMatchObject({ code: 'cancelled', definite: true });
  }));
