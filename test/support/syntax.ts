/** The syntax trees and the imports of the project's files. */
import { createRequire } from 'node:module';
import { dirname, resolve } from 'node:path';
import type TypeScript from 'typescript6';
import { fromRoot, read, root } from './sources.js';

// An import would first scan all of the compiler for its exports, and Vitest would wrap each access in a proxy.
export const ts: typeof TypeScript = createRequire(import.meta.url)('typescript6');

const trees = new Map<string, TypeScript.SourceFile>();

function treeOf(path: string): TypeScript.SourceFile {
  const known = trees.get(path);
  if (known) return known;
  const tree = ts.createSourceFile(path, read(path), ts.ScriptTarget.Latest, true);
  trees.set(path, tree);
  return tree;
}

/** Every node of a file for which `broken` gives a reason, as `path:line reason`. */
export function violations(path: string, broken: (node: TypeScript.Node) => string | undefined): string[] {
  const tree = treeOf(path);
  const found: string[] = [];
  const visit = (node: TypeScript.Node): void => {
    const reason = broken(node);
    if (reason !== undefined)
      found.push(`${path}:${tree.getLineAndCharacterOfPosition(node.getStart()).line + 1} ${reason}`);
    ts.forEachChild(node, visit);
  };
  visit(tree);
  return found;
}

export interface Import {
  readonly path: string;
  readonly from: string;
  /** Only types: nothing is left of it at run time. */
  readonly typeOnly: boolean;
}

const imports = new Map<string, readonly Import[]>();

export function importsOf(path: string): readonly Import[] {
  const known = imports.get(path);
  if (known) return known;
  const found: Import[] = [];
  const add = (specifier: TypeScript.Expression | undefined, typeOnly: boolean): void => {
    if (specifier && ts.isStringLiteral(specifier)) found.push({ path, from: specifier.text, typeOnly });
  };
  const visit = (node: TypeScript.Node): void => {
    if (ts.isImportDeclaration(node)) {
      const clause = node.importClause;
      const named = clause?.namedBindings;
      const allTypes = named && ts.isNamedImports(named) && named.elements.every((element) => element.isTypeOnly);
      const typeOnly = clause?.phaseModifier === ts.SyntaxKind.TypeKeyword || (allTypes === true && !clause?.name);
      add(node.moduleSpecifier, typeOnly);
    } else if (ts.isExportDeclaration(node)) add(node.moduleSpecifier, node.isTypeOnly);
    else if (ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword)
      add(node.arguments[0], false);
    ts.forEachChild(node, visit);
  };
  visit(treeOf(path));
  imports.set(path, found);
  return found;
}

/** The file that an import within the project names. */
export const fileOf = ({ path, from }: Import): string =>
  fromRoot(resolve(root, dirname(path), from)).replace(/(\.js)?$/, '.ts');

/** The shortest circle of imports through each file, as `a.ts → b.ts → a.ts`. Types count on request. */
export function importCircles(files: readonly string[], { withTypes = false } = {}): string[] {
  const next = new Map(
    files.map((path) => [
      path,
      importsOf(path)
        .filter(({ from, typeOnly }) => from.startsWith('.') && (withTypes || !typeOnly))
        .map(fileOf),
    ]),
  );
  const found = new Map<string, string>();
  for (const start of files) {
    let paths = [[start]];
    const seen = new Set<string>();
    while (paths.length > 0) {
      const longer = paths.flatMap((path) => (next.get(path.at(-1)!) ?? []).map((file) => [...path, file]));
      const circle = longer.find((path) => path.at(-1) === start);
      if (circle) {
        found.set([...circle.slice(1)].sort().join(), circle.join(' → '));
        break;
      }
      paths = longer.filter((path) => !seen.has(path.at(-1)!) && seen.add(path.at(-1)!));
    }
  }
  return [...found.values()];
}
