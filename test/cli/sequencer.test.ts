import { describe, expect, it } from 'vitest';
import { type Line, Sequencer } from '../../src/cli/shell/sequencer.js';

const write = (line = 'SET a 1'): Line => ({ line: Buffer.from(line), kind: 'write' });

/** A sequencer with a session, and its clock. */
function withSession(): { sequencer: Sequencer; clock: { ms: number } } {
  const clock = { ms: 5 };
  const sequencer = new Sequencer(() => clock.ms);
  expect(sequencer.needs(write())).toBe('session');
  expect(sequencer.ask()).toBe('SESSION');
  expect(sequencer.onSessionReply('(integer) 7')).toBe('has');
  return { sequencer, clock };
}

/** Sends a write and its answer. */
function once(sequencer: Sequencer, reply = 'OK'): string | undefined {
  const item = write();
  if (sequencer.needs(item) !== 'nothing') return undefined;
  const prefix = sequencer.prefix(item)?.toString();
  sequencer.onSent(item);
  sequencer.onReply(item, reply);
  return prefix;
}

describe('the CLI’s own session', () => {
  it('numbers the writes, and sends the lowest unanswered sequence number with each', () => {
    const { sequencer } = withSession();
    const items = [write(), write(), write('GET a'), write()];
    expect(items.map((item) => sequencer.needs(item))).toEqual(['nothing', 'nothing', 'nothing', 'nothing']);
    expect(items.map((item) => sequencer.prefix(item)?.toString())).toEqual([
      'SEQ 1 FROM 1 ',
      'SEQ 2 FROM 1 ',
      undefined,
      'SEQ 3 FROM 1 ',
    ]);
    for (const item of items) sequencer.onReply(item, 'OK');
    expect(once(sequencer)).toBe('SEQ 4 FROM 4 ');
  });

  it('is revalidated after ten idle minutes, so that it cannot expire unnoticed', () => {
    const { sequencer, clock } = withSession();
    clock.ms += 600_000;
    expect(once(sequencer)).toBe('SEQ 1 FROM 1 ');
    clock.ms += 600_000;
    expect(once(sequencer)).toBe('SEQ 2 FROM 2 ');
    clock.ms += 600_001;
    expect(once(sequencer)).toBeUndefined();
    expect(sequencer.ask()).toBe('SESSION 7');
    expect(sequencer.onSessionReply('ERR session number 7 is unknown or has expired')).toBe('gone');
    expect(once(sequencer)).toBeUndefined();
    expect(sequencer.ask()).toBe('SESSION');
    sequencer.onSessionReply('(integer) 90');
    expect(once(sequencer)).toBe('SEQ 1 FROM 1 ');
  });

  it("is revalidated when a write's reply says that the session does not exist", () => {
    const { sequencer } = withSession();
    expect(once(sequencer, 'ERR session number 7')).toBe('SEQ 1 FROM 1 ');
    expect(once(sequencer)).toBeUndefined();
    expect(sequencer.ask()).toBe('SESSION 7');
  });

  it('adds no sequence number to a line that would then be too long', () => {
    const { sequencer } = withSession();
    const long = write(`SET a ${'x'.repeat(8_388_608 - 6)}`);
    expect(sequencer.needs(long)).toBe('nothing');
    expect(sequencer.prefix(long)).toBeUndefined();
  });
});
