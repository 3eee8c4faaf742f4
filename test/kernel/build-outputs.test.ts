/** The rules for the kernel that need its build. test/tidy.lint.test.ts has those for its source. */
import { describe, expect, it } from 'vitest';
import { filesUnder, read } from '../support/sources.js';
import { ts, violations } from '../support/syntax.js';

describe('the kernel', () => {
  const files = filesUnder('assembly', '.ts').filter((path) => !path.endsWith('.d.ts'));
  const sources = filesUnder('src', '.ts', '.tsx');

  it('has no data segment: another instance on the same memory would write it again', () => {
    const texts = filesUnder('build', '.wat');
    expect(texts).toContain('build/release.wat');
    for (const path of texts) expect(/^\s*\(data\b/m.test(read(path)), path).toBe(false);
  });

  it('hard-codes no command, message or operation number, since the build generates them from the tables', () => {
    const text = filesUnder('build/numbers', '.ts').map(read).join('');
    const namespaces: string[] = text.match(/(?<=namespace )\w+/g) ?? [];
    expect(text.split(' const ').length).toBeGreaterThan(300);
    const errors = /namespace Err \{[^}]+/.exec(text)![0].match(/(?<=const )\w+/g)!;
    const isCopy = (name: string): boolean =>
      /^(MSG|CMD|DO|OP)_/.test(name) || errors.some((error) => name === `ERROR_${error}`);
    const wrong = [...files, ...sources].flatMap((path) =>
      violations(path, (node) => {
        if (ts.isModuleDeclaration(node) && namespaces.includes(node.name.text)) return node.name.text;
        if (!ts.isVariableDeclaration(node) && !ts.isEnumMember(node)) return undefined;
        return isCopy(node.name.getText()) ? node.name.getText() : undefined;
      }),
    );
    expect(wrong).toEqual([]);
  });
});
