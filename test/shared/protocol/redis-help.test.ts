/** What the recorded replies of `COMMAND DOCS` in test/redis/cases do not hold. */
import { expect, it } from 'vitest';
import { encode } from '../../../src/execution/commands/replies/reply.js';
import { docsOf, helpOf } from '../../../src/execution/commands/table/docs.js';
import { subcommandTables } from '../../../src/node/server/commands/help.js';
import { redisCommands, redisRows } from '../../../src/shared/protocol/redis-commands.js';
import { argumentsIn } from '../../../src/shared/protocol/redis-usage.js';
import { readCases } from '../../redis/fixtures.js';
import { elementsOf, withoutSentences } from '../../redis/replies.js';

it('the help table has a row for exactly the subcommands that the node handles', () => {
  const rows = redisCommands
    .filter(({ runs }) => runs === 'node')
    .flatMap(({ subcommands }) => subcommands.map(({ name }) => name));
  const handled = Object.entries(subcommandTables).flatMap(([name, table]) =>
    [...Object.keys(table), 'help'].map((sub) => `${name}|${sub}`),
  );
  expect(rows.toSorted()).toEqual(handled.toSorted());
});

it('the help lists arguments for exactly the commands and subcommands that take arguments', () => {
  for (const { name, arity, usage, subcommands } of redisRows.values()) {
    // QUIT ignores its arguments, and Redis 7.0 names none for GETKEYS.
    const takes = arity !== name.split('|').length && subcommands.length === 0 && !/^quit$|getkeys$/.test(name);
    expect(argumentsIn(usage).length > 0, name).toBe(takes);
  }
});

/** A reply as nested arrays, without those that name the version 8.4.0. */
function withoutNewer(reply: string): unknown {
  const kept = elementsOf(reply).filter((element) => !elementsOf(element).includes('$5\r\n8.4.0\r\n'));
  return kept.length > 0 ? kept.map(withoutNewer) : reply;
}

it('COMMAND DOCS SET matches Redis 7.0, plus the options added in 8.4', () => {
  const steps = readCases('server.txt').flatMap((one) => one.steps);
  const recorded = steps.find(({ text }) => text === 'COMMAND DOCS set')!.replies[0]![2];
  const reply = withoutSentences(encode(docsOf(['set']), false));
  expect(withoutNewer(reply)).toEqual(withoutNewer(recorded));
  expect(reply).toMatch(/IFEQ.*IFNE/s);
});

it('HELP shows each subcommand with its arguments and what it does', () => {
  expect(encode(helpOf('script'), false)).toContain('+FLUSH [ASYNC|SYNC]\r\n+    Makes all nodes forget');
  expect(encode(helpOf('client'), false)).toContain('+LIST [TYPE NORMAL|MASTER|REPLICA|PUBSUB] [ID client-id ...]\r\n');
});

it.each(['[key', 'choice(A|B', 'A|B'])('the malformed usage string %s is refused', (usage) => {
  expect(() => argumentsIn(usage)).toThrow('not understood');
});
