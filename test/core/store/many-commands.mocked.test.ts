/** The kernel with a full table of Redis commands, in which the real ones come last. */
import { expect, test, vi } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { atVersion } from './rounds.js';

vi.mock(import('../../../src/shared/protocol/redis-commands.js'), async (importOriginal) => {
  const original = await importOriginal();
  const { redisCommands, redisRows } = original;
  const letters = (n: number) => String(n).replace(/\d/g, (digit) => 'abcdefghij'[Number(digit)]!);
  const fillers = Array.from({ length: 1_024 - redisCommands.length }, (_, n) => ({
    ...redisRows.get('hset')!,
    name: `filler${letters(n)}`,
  }));
  return { ...original, redisCommands: [...fillers, ...redisCommands] };
});

test('finds and counts each command of a table of 1,024', async () => {
  const { redisCommands } = await import('../../../src/shared/protocol/redis-commands.js');
  const store = new WasmStore(testOptions());
  const h = atVersion(new Harness(store));
  const c = h.open('resp');
  expect(h.send(c, 'SET a 1\r\nGET a\r\n')).toBe('+OK\r\n$1\r\n1\r\n');
  const withArguments = redisCommands.filter(({ arity }) => Math.abs(arity) > 1).map(({ name }) => name);
  for (const name of withArguments)
    expect(h.send(c, `${name}\r\n`)).toBe(`-ERR wrong number of arguments for '${name}' command\r\n`);
  const { commands, errors } = store.commandStats();
  expect(commands).toEqual({ ...Object.fromEntries(withArguments.map((name) => [name, 1])), set: 2, get: 2 });
  expect(errors.syntax).toBe(withArguments.length);
});
