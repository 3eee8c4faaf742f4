/**
 * The commands that scripts call reply as the same commands do on a connection: every recorded case, as far as it goes.
 */
import { expect, it } from 'vitest';
import { callCommand } from '../../src/redis/commands/commands.js';
import { encode, Failure } from '../../src/redis/reply.js';
import { keyspaceOver } from '../support/keyspace.js';
import { type Case, fixtureFiles, isRight, listed, readCases, titleOf, wordsOf } from './fixtures.js';

/** The answers of a cluster in which no node knows any cursor. */
class NoCursors extends Map<string, number> {
  override get(question: string): number | undefined {
    return question.startsWith('["scan"') ? 0 : undefined;
  }
}

const notInScripts = /not allowed from script|Unknown Redis command|Wrong number of args/;

/** The steps whose replies differ. The case ends at a command that scripts do not have. */
function wrongIn(file: string, one: Case, seen: { count: number }): string[] {
  // A case in differences.txt ends with the step that differs.
  const steps = listed.has(`${file}: ${titleOf(one)}`) ? one.steps.slice(0, -1) : one.steps;
  const keyspace = keyspaceOver();
  keyspace.begin('all', new NoCursors());
  const wrong: string[] = [];
  for (const { text, isRaw, connection, replies } of steps) {
    const words = wordsOf(text);
    if (isRaw || connection !== 'a' || words.length === 0 || replies.length !== 1) break;
    // Only a node answers this one.
    if (words[0] === 'COMMAND') break;
    const result = callCommand(keyspace, words);
    if (result instanceof Failure && notInScripts.test(result.text)) break;
    const reply = encode(result, false);
    seen.count++;
    if (!isRight(reply, replies[0]!, 2)) wrong.push(`${text}: ${reply}, not ${replies[0]![2]}`);
  }
  return wrong;
}

it.each([
  'expiry.txt',
  'keys.txt',
  'newer.txt',
  'strings-change.txt',
  'strings-get.txt',
  'strings-set.txt',
])('%s', (file) => {
  expect(fixtureFiles()).toContain(file);
  const seen = { count: 0 };
  expect(readCases(file).flatMap((one) => wrongIn(file, one, seen))).toEqual([]);
  expect(seen.count).toBeGreaterThan(40);
});
