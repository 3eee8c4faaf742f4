import { expect, it } from 'vitest';
import { main } from '../../../tools/sim/main.js';

it.each([
  ['--help', 0, /^npm run sim -- \[flags\]\n[\s\S]*--seeds A-B/],
  ['--frob', 2, /^sim: Unknown option '--frob'; npm run sim -- --help lists the flags$/],
  ['--seeds abc', 2, /^sim: --seeds must be a number, not abc; npm/],
  ['--seeds=', 2, /^sim: --seeds must be a number, not nothing; npm/],
  ['--store disk', 2, /^sim: --store is js, wasm or any, not disk; npm/],
  ['--scenario locks,frob', 2, /^sim: there is no scenario frob, only deposed-leader, /],
  ['--scenario locks --ms 100', 2, /^sim: a scenario sets --store and --ms itself; npm/],
  ['--seconds 0', 2, /^sim: no seed was run; npm/],
])('npm run sim %s exits with code %i and prints a hint', async (args, code, text) => {
  const lines: string[] = [];
  expect(await main(args.split(' '), (line) => lines.push(line))).toBe(code);
  expect(lines.join('\n')).toMatch(text);
});
