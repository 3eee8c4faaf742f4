/** Session records are replicated state, so every release must compute the same bytes. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import {
  isValidSession,
  Outcome,
  PlainOutcome,
  replyWithoutExecuting,
  SessionRecord,
  sessionKey,
} from '../../../src/core/store/session-record.js';
import * as model from './session-model.js';

const mostly = <T>(usual: fc.Arbitrary<T>, rare: fc.Arbitrary<T>, weight: number) =>
  fc.oneof({ arbitrary: usual, weight }, rare);

const lines = fc.constantFrom(0, 63, 64, 960, 1_023, 1_024, 1_024, 1_025).map((length) => '\xe9'.repeat(length));
const answers = fc.constantFrom(
  { outcome: PlainOutcome.ok, data: '' },
  { outcome: Outcome.integer, data: '12345678' },
  { outcome: Outcome.written, data: '123456789012' },
  { outcome: Outcome.conflict, data: '\x03key' },
  { outcome: Outcome.conflictLong, data: 'k'.repeat(64) },
);
const steps = fc.record({
  advance: mostly(fc.constantFrom(1, 1, 1, 2, 3, 0, -2), fc.constantFrom(200, 255, 256), 100),
  inFlight: mostly<number | undefined>(fc.constantFrom(undefined, 60, 255), fc.nat(30), 50),
  ordered: fc.constantFrom(false, false, true),
  reply: fc.oneof(lines, lines, answers),
  endsRound: fc.constantFrom(false, false, false, true),
});

it('a session record gives the same bytes and replies as release 0.7, for random commands', () => {
  const firsts = fc.constantFrom(1, 2 ** 32 - 20, 2 ** 52);
  let lostForSpace = 0;
  const histories = fc.array(steps, { maxLength: 150, size: 'max' });
  const property = fc.property(firsts, fc.constantFrom(0, 7), histories, (first, owner, history) => {
    let expected = model.head(first, owner);
    let record = new SessionRecord(expected);
    let sequence = first - 1;
    for (const { advance, inFlight, ordered, reply, endsRound } of history) {
      sequence = Math.max(sequence + advance, 1);
      const command = { session: 9, sequence, lowest: Math.max(sequence - (inFlight ?? sequence), 0), ordered };
      const earlier = model.repliedTo(expected, command);
      expect(replyWithoutExecuting(record, command)).toBe(earlier);
      if (earlier !== undefined) continue;
      expect(record.bytesWith(command, 8)).toBe(model.keptBytes(expected, command.lowest, 8));
      const isLine = typeof reply === 'string';
      const answer = isLine ? record.answerFor(command, reply) : reply;
      if (isLine && reply.length <= 1_024 && answer.outcome === PlainOutcome.replyLost) lostForSpace++;
      record.add(command, answer);
      expected = isLine ? model.withReply(expected, command, reply) : model.withAnswer(expected, command, reply);
      expect([record.encode(), record.bytes]).toEqual([expected, expected.length]);
      if (endsRound) record = new SessionRecord(expected);
    }
    expect(isValidSession(sessionKey(9), expected)).toBe(true);
  });
  fc.assert(property, { numRuns: 100 });
  expect(lostForSpace).toBeGreaterThan(0);
});
