import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { filesUnder, read } from '../support/sources.js';

interface Fault {
  readonly name: string;
  readonly edits: readonly { readonly file: string; readonly search: string; readonly replace: string }[];
  readonly test: string;
  readonly title: string;
}
const faults = JSON.parse(readFileSync('tools/faults.json', 'utf8')) as Fault[];

const tests = filesUnder('test', '.ts').map(read);

/** The titles that `it.each` fills in, as patterns. */
function templatesIn(file: string): RegExp[] {
  const titles = readFileSync(file, 'utf8').match(/(?<=\)\(')[^'\n]*%[sd][^'\n]*(?=')/g) ?? [];
  return titles.map((title) => new RegExp(`^${title.replace(/[^\w %]/g, '\\$&').replace(/%[sd]/g, '\\w+')}$`));
}

describe('the faults that `npm run faults` plants', () => {
  it('have unique names', () => {
    expect(new Set(faults.map((fault) => fault.name)).size).toBe(faults.length);
  });

  it.each(
    faults.map((fault) => [fault.name, fault] as const),
  )("the fault's search text occurs exactly once in the source, and its test exists: %s", (_name, fault) => {
    for (const { file, search, replace } of fault.edits) {
      expect(readFileSync(file, 'utf8').split(search).length - 1, file).toBe(1);
      expect(replace).not.toBe(search);
    }
    // The test of a store has its title in a file of the suite that all stores share.
    const isLiteral = tests.some((text) => text.includes(`'${fault.title}'`) || text.includes(`"${fault.title}"`));
    expect(isLiteral || templatesIn(fault.test).some((template) => template.test(fault.title))).toBe(true);
  });
});
