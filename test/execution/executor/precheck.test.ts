/** The leader's precheck lets a round skip only the lookups whose result is certain. */
import { expect, it } from 'vitest';
import { anonymousIdentity } from '../../../src/core/replica/users/users.js';
import { minPrecheckBytes, Precheck } from '../../../src/execution/executor/precheck.js';
import { noWrites } from '../../../src/execution/executor/request.js';
import { Slice } from '../../../src/execution/executor/slice.js';
import { keyspaceOver, MapSource } from '../../support/keyspace.js';
import { stillClock } from '../../support/still-clock.js';

/** Checks that the key `a` is absent, and then that `b` has revision 7. */
const absent = '\x01a\0'.repeat(minPrecheckBytes / 2);
const checks = `${absent}\x01b\x07`;

function prechecked(deadlineOfB: number, deadlineOfA = 0) {
  const revisionOf = (key: string, time: number) => (time < (key === 'b' ? deadlineOfB : deadlineOfA) ? 7 : 0);
  const stats = { revision: 7 };
  const store = { stats: () => stats, logTime: 1_000, revisionOf };
  const run = { identity: anonymousIdentity, encoding: undefined, tasks: [{ ...noWrites, checks, line: '' }] };
  const precheck = new Precheck(store, new Uint8Array(0), [run]);
  while (precheck.advance(new Slice(stillClock)));
  return { stats, precheck };
}

it('the precheck does not count a key as verified if it may expire before the round', () => {
  expect(prechecked(Infinity).precheck.verifiedAt(1_100)?.length).toBe(checks.length);
  expect(prechecked(1_050).precheck.verifiedAt(1_100)?.length).toBe(absent.length);
  expect(prechecked(Infinity, 1_200).precheck.verifiedAt(1_100)?.length).toBe(0);
});

it('the precheck is invalid for a much later round, or after a write', () => {
  const { stats, precheck } = prechecked(Infinity);
  expect(precheck.verifiedAt(60_000)).toBeUndefined();
  stats.revision++;
  expect(precheck.verifiedAt(1_100)).toBeUndefined();
});

it('the round runs the checks that the precheck left open, and sees the writes of earlier requests in the round', () => {
  const keyspace = keyspaceOver(new MapSource({}));
  keyspace.verified = { checks, length: absent.length };
  expect(keyspace.hasRevisions(checks)).toBe(false);
  keyspace.verified = { checks, length: checks.length };
  expect(keyspace.hasRevisions(checks)).toBe(true);
  keyspace.begin('all');
  keyspace.put('b', '1', 0);
  keyspace.begin('all');
  expect(keyspace.hasRevisions(checks)).toBe(false);
});
