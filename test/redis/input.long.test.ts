/** What a connection gets does not depend on how its requests were cut into chunks. */
import { expect, it } from 'vitest';
import { redisCommands } from '../../src/shared/protocol/redis-commands.js';
import { Dice } from '../core/store/dice.js';
import { fixtureFiles, readCases, requestOf } from './fixtures.js';
import { withSteps } from './harness.js';

/** Each piece is fed after all before it were answered, on an empty store that has every command. */
function replies(pieces: readonly Uint8Array[]): string {
  const harness = withSteps();
  const slot = harness.open('resp');
  const all = pieces.map((piece) => harness.send(slot, piece)).join('');
  // Log time goes on with each entry.
  return all.replace(/:\d{4,}/g, ':many');
}

const ofExecutor = redisCommands.filter(({ runs }) => runs === 'executor').map(({ name }) => name);
const beginsRun = new RegExp(`\\b(${ofExecutor.join('|')})\\b`, 'i');

/** The harness only echoes a run, whose length depends on the chunks. A PING keeps the kernel's commands out of it. */
const endingRun = (request: Buffer): Buffer[] =>
  beginsRun.test(request.toString('latin1')) ? [request, Buffer.from('*1\r\n$4\r\nPING\r\n')] : [request];

it.each(
  fixtureFiles(),
)('%s: requests get the same replies when sent whole, byte by byte, or split at random', (file) => {
  const dice = new Dice(1);
  for (const { steps, place } of readCases(file)) {
    const bytes = Buffer.concat(
      steps
        .filter(({ connection }) => connection === 'a')
        .map(requestOf)
        .flatMap(endingRun),
    );
    if (bytes.length === 0) continue;
    const whole = replies([bytes]);
    expect(replies(Array.from(bytes, (_, i) => bytes.subarray(i, i + 1))), place).toBe(whole);
    const cut = dice.below(bytes.length);
    expect(replies([bytes.subarray(0, cut), bytes.subarray(cut)]), place).toBe(whole);
  }
});
