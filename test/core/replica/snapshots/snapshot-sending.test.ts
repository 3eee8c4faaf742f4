/** The leader's timeouts while it sends a snapshot of 32 GiB, whose every step takes minutes. */
import { expect, it } from 'vitest';
import { SnapshotSending } from '../../../../src/core/replica/snapshots/snapshot-sending.js';
import { fake } from '../../../support/fake.js';

const info = { index: 100, size: 32 * 1024 ** 3, meta: new Uint8Array(0) };
const about = { from: 2, index: info.index, key: 0 };

function ordered(least = 1) {
  let now = 0;
  const peer = { id: 2, match: 0 };
  const answers: boolean[] = [];
  const raft = { peers: () => [peer], snapshotSent: (_to: number, ok: boolean) => void answers.push(ok) };
  const replica = {
    raft,
    now: () => now,
    wake() {},
    options: { log() {} },
    store: { crc32c: () => 0 },
    log: { snapshot: info, openSnapshot: () => ({ info, close() {} }) },
    consensus: { sendToPeer() {}, raftForInput: () => raft },
  };
  const sending = new SnapshotSending(replica as never, { hasDiverged: false, isTaking: true, take() {} });
  sending.order({ to: 2, least });
  const pass = (seconds: number, each: () => void = () => {}): void => {
    for (let i = 0; i < seconds; i++) {
      now += 1_000;
      each();
      sending.tick(now);
    }
  };
  return { sending, peer, answers, pass };
}

it('the leader does not time out a transfer while it is still taking the snapshot', () => {
  const { answers, pass } = ordered(info.index + 1);
  pass(900);
  expect(answers).toEqual([]);
});

it('the leader waits while a member verifies its partial snapshot, but not for an unresponsive member', () => {
  const { sending, answers, pass } = ordered();
  pass(900, () => sending.onChunkRequest(fake({ ...about, offset: info.size })));
  expect(answers).toEqual([]);
  pass(10);
  expect(answers).toEqual([false]);
});

it.each([
  ['stalls', 10, 0],
  ['never catches up', 7_000, 1],
])('the leader retains the log for a member catching up after a snapshot, unless that member %s', (_, seconds, step) => {
  const { sending, peer, pass } = ordered();
  sending.done(fake({ ...about, ok: true }));
  peer.match = info.index;
  pass(900, () => peer.match++);
  expect(sending.retainAfterIndex).toBe(peer.match);
  pass(seconds, () => (peer.match += step));
  expect(sending.retainAfterIndex).toBe(Number.POSITIVE_INFINITY);
});
