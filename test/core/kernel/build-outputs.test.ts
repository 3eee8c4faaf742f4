/** The rules for the kernel that need its build. test/tidy.lint.test.ts has those for its source. */
import { describe, expect, it } from 'vitest';
import { filesUnder, read } from '../../support/sources.js';
import { ts, violations } from '../../support/syntax.js';

describe('the kernel', () => {
  const files = filesUnder('assembly', '.ts').filter((path) => !path.endsWith('.d.ts'));
  const sources = filesUnder('src', '.ts', '.tsx');

  it('has no data segment: another instance on the same memory would write it again', () => {
    const texts = filesUnder('build', '.wat');
    expect(texts).toContain('build/release.wat');
    for (const path of texts) expect(/^\s*\(data\b/m.test(read(path)), path).toBe(false);
  });

  it('exports exactly the functions of KernelExports, with their parameters and results', () => {
    const wat = read('build/release.wat');
    const headers = new Map([...wat.matchAll(/^ \(func (\S+)(.*)/gm)].map(([, label, types]) => [label, types!]));
    const typesIn = (text = '') =>
      text.match(/\b[if](32|64)\b/g)?.map((type) => (type === 'i64' ? 'bigint' : 'number'));
    const compiled = [...wat.matchAll(/^ \(export "(\w+)" \(func (\S+)\)\)/gm)].map(([, name, label]) => {
      const [parameters, result] = headers.get(label)!.split('(result');
      return `${name}(${typesIn(parameters) ?? ''}): ${typesIn(result) ?? 'void'}`;
    });
    const declared = [...read('src/core/kernel/exports.ts').matchAll(/^ {2}(\w+)\(([^)]*)\): (\w+);/gm)].map(
      ([, name, parameters, result]) => `${name}(${parameters!.match(/(?<=\w: )\w+/g) ?? ''}): ${result}`,
    );
    expect(compiled).toContain('init(number): void');
    expect(declared.sort()).toEqual(compiled.sort());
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
