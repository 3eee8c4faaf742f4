/** A misspelled name in a set would never match, and nothing else would notice. */
import { expect, it } from 'vitest';
import { CommandSet, isNamed } from '../../../src/shared/protocol/command-sets/command-set.js';
import * as execution from '../../../src/shared/protocol/command-sets/execution.js';
import * as imports from '../../../src/shared/protocol/command-sets/import.js';
import * as shell from '../../../src/shared/protocol/command-sets/shell.js';
import { commands } from '../../../src/shared/protocol/commands.js';
import { redisRows } from '../../../src/shared/protocol/redis-commands.js';

const onlyInRedis = ['migrate', 'psync', 'sync', 'replconf'];

it('sets name only commands of the tables, and a few that only Redis has', () => {
  const known = new Set([...commands.map(({ name }) => name.toLowerCase()), ...redisRows.keys(), ...onlyInRedis]);
  const { foreignWrites, ...ofTables } = { ...execution, ...shell, ...imports };
  expect(Object.values(ofTables).flatMap(({ names }) => [...names].filter((name) => !known.has(name)))).toEqual([]);
  expect([...foreignWrites.names].filter((name) => known.has(name))).toEqual([]);
});

it('a name matches in any case, and only as a whole', () => {
  const args = ['get', 'GET', 'gEt', 'getex', 'mget', '', 'get'.repeat(100)];
  expect(args.filter((arg) => new CommandSet('get', 'set').has(arg))).toEqual(['get', 'GET', 'gEt']);
  expect(args.filter((arg) => isNamed(arg, 'get'))).toEqual(['get', 'GET', 'gEt']);
});
