import { expect, it, onTestFinished, vi } from 'vitest';
import { Links } from '../../../../src/core/replica/links.js';
import { Round } from '../../../../src/execution/executor/round.js';
import { inCluster } from '../../../client/coordination/support.js';

it('a leader keeps sending heartbeats during a short script that process pauses have slowed down', () =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const { monotonic } = leader.host.clock;
    const { add } = Round.prototype;
    const sent = vi.spyOn(Links.prototype, 'send');
    onTestFinished(() => void vi.restoreAllMocks());
    let [stoppedMs, isInRound, heartbeats] = [0, false, 0];
    leader.host.clock.monotonic = () => {
      if (isInRound) stoppedMs += 50;
      return monotonic() + stoppedMs;
    };
    vi.spyOn(Round.prototype, 'add').mockImplementation(function (this: Round, ...args) {
      sent.mockClear();
      isInRound = true;
      add.apply(this, args);
      isInRound = false;
      heartbeats += sent.mock.calls.filter(([{ type }]) => type === 'heartbeat').length;
    });
    const script = `for i = 1, 20 do redis.call('incr', 'n') end return 1`;
    expect(await cluster.ask(leader, `EVAL "${script}" 0`)).toBe('(integer) 1');
    expect(stoppedMs).toBeGreaterThan(1_000);
    expect(heartbeats / 2).toBeGreaterThan(stoppedMs / 200);
  }));
