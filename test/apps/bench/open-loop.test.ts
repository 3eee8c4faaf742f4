import { describe, expect, it } from 'vitest';
import { OpenLoop, type Sender } from '../../../src/apps/bench/open-loop.js';

/**
 * Connections to a server that takes one millisecond for a request, but answers nothing from `stallFrom` until
 * `stallTo`. Time goes in steps of a millisecond. Returns each request's latency, by the time when it was due.
 */
function run(loop: OpenLoop, connections: number, [stallFrom, stallTo]: readonly [number, number], end: number) {
  const latencies = new Map<number, number>();
  const inFlight = new Map<Sender, { due: number; readyAt: number }>();
  let now = 0;
  const senders = Array.from({ length: connections }, () => {
    const sender: Sender = {
      sendDue: (due) => {
        inFlight.set(sender, { due, readyAt: now + 1 });
      },
    };
    return sender;
  });
  for (const sender of senders) loop.free(sender, now);
  for (; now <= end; now++) {
    const isStalled = now >= stallFrom && now < stallTo;
    for (const [sender, { due, readyAt }] of [...inFlight]) {
      if (isStalled || readyAt > now) continue;
      inFlight.delete(sender);
      latencies.set(due, now - due);
      loop.free(sender, now);
    }
    loop.wake(now);
  }
  return latencies;
}

describe('requests at a fixed rate', () => {
  it('are sent when they are due, and no earlier', () => {
    const latencies = run(new OpenLoop(100, 0, 1000), 5, [0, 0], 2000);
    expect([...latencies.keys()]).toEqual(Array.from({ length: 100 }, (_, i) => i * 10));
    expect(new Set(latencies.values())).toEqual(new Set([1]));
  });

  it('the latency of each request includes its wait for a stalled server', () => {
    const latencies = run(new OpenLoop(100, 0, 1000), 1, [200, 700], 2000);
    expect(latencies.size).toBe(100);
    // The request in flight waits for the whole stall, the next for 10 ms less, and so on.
    expect(latencies.get(200)).toBe(500);
    expect(latencies.get(210)).toBe(491);
    expect(latencies.get(690)).toBeGreaterThan(10);
    expect([...latencies.values()].filter((latency) => latency > 100).length).toBeGreaterThan(40);
    expect(latencies.get(990)).toBe(1);
  });

  it('go to the connection that has been free for longest', () => {
    const sent: string[] = [];
    const loop = new OpenLoop(1000, 5, 100);
    const [a, b] = ['a', 'b'].map((name): Sender => ({ sendDue: (due) => sent.push(`${name} ${due}`) }));
    loop.free(b!, 0);
    loop.free(a!, 0);
    loop.wake(4);
    expect(sent).toEqual([]);
    loop.wake(8);
    loop.free(b!, 8);
    expect(sent).toEqual(['b 5', 'a 6', 'b 7']);
  });

  it('skipping an overdue request returns its scheduled time', () => {
    const loop = new OpenLoop(1000, 0, 3);
    expect(loop.skipNext(0)).toBe(0);
    expect(loop.skipNext(0)).toBeUndefined();
    expect([loop.skipNext(9), loop.skipNext(9), loop.skipNext(9)]).toEqual([1, 2, undefined]);
    expect(loop.nextDue).toBe(Number.POSITIVE_INFINITY);
  });
});
