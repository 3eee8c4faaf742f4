import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { checkers } from '../../tools/sim/check/violation.js';
import { scenarios } from '../../tools/sim/scenarios.js';
import { read } from '../support/sources.js';

interface Mutant {
  readonly name: string;
  readonly scenario?: string;
  readonly checkers?: readonly string[];
  readonly crash?: string;
  readonly test?: string;
  readonly title?: string;
  readonly edits: readonly { readonly file: string; readonly search: string; readonly replace: string }[];
}
const mutants = JSON.parse(readFileSync('tools/mutants.json', 'utf8')) as Mutant[];

describe('the mutants that `npm run mutants` plants', () => {
  it('there are at least 25, with unique names', () => {
    expect(new Set(mutants.map((mutant) => mutant.name)).size).toBe(mutants.length);
    expect(mutants.length).toBeGreaterThanOrEqual(25);
  });

  it('each names a test, or a scenario and the checkers or the crash that must catch it', () => {
    for (const { name, scenario, checkers: named = [], crash, test, title } of mutants) {
      if (test) expect(title && read(test).includes(title), `${name}: title`).toBe(true);
      else expect(named.length > 0 || crash !== undefined, `${name}: checkers`).toBe(true);
      expect(test ? [undefined] : Object.keys(scenarios), `${name}: scenario`).toContain(scenario);
      expect(checkers, name).toEqual(expect.arrayContaining([...named]));
    }
  });

  it('each checker has one that it alone must catch', () => {
    const alone = mutants.flatMap(({ checkers: named, crash }) => (named?.length === 1 && !crash ? named : []));
    expect(checkers.filter((checker) => !alone.includes(checker))).toEqual([]);
  });

  it('each scenario has one', () => {
    expect(Object.keys(scenarios).filter((name) => !mutants.some(({ scenario }) => scenario === name))).toEqual([]);
  });

  it.each(
    mutants.map((mutant) => [mutant.name, mutant] as const),
  )("the mutant's search text occurs exactly once in the source: %s", (_name, mutant) => {
    for (const { file, search, replace } of mutant.edits) {
      expect(readFileSync(file, 'utf8').split(search).length - 1, file).toBe(1);
      expect(replace).not.toBe(search);
      for (const [, module] of replace.matchAll(/from '(\.[^']+?)(?:\.js)?'/g))
        expect(existsSync(join(dirname(file), `${module}.ts`)), `${file} imports ${module}`).toBe(true);
    }
  });
});
