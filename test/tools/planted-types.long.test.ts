/**
 * A planted bug that uses a name which the source no longer has throws instead of doing its harm, and may count as
 * caught. The kernel's compiler refuses such a bug; TypeScript files are compiled without a check.
 */
import { readFileSync } from 'node:fs';
import ts from 'typescript6';
import { expect, it } from 'vitest';

interface Bug {
  readonly name: string;
  readonly edits: readonly { readonly file: string; readonly search: string; readonly replace: string }[];
}
const read = (file: string) => readFileSync(file, 'utf8');
const bugs = ['mutants', 'faults'].flatMap((list) => JSON.parse(read(`tools/${list}.json`)) as Bug[]);
const { options } = ts.convertCompilerOptionsFromJson(JSON.parse(read('tsconfig.json')).compilerOptions, '.');
/** Other errors, such as an unused name or a narrowed type, are usual in a planted bug. */
const unresolved =
  /^Cannot find|does not exist on type '(?!never)|no exported member|^Expected .* arguments|not callable/;
const parsed = new Map<string, ts.SourceFile>();

function errorsOf({ edits }: Bug): string[] {
  const texts = new Map<string, string>();
  for (const { file, search, replace } of edits.filter(({ file }) => file.startsWith('src/'))) {
    const path = ts.sys.resolvePath(file);
    texts.set(path, (texts.get(path) ?? read(file)).split(search).join(replace));
  }
  if (texts.size === 0) return [];
  const host = ts.createCompilerHost(options);
  host.getSourceFile = (path, version) => {
    if (texts.has(path)) return ts.createSourceFile(path, texts.get(path)!, version);
    if (!parsed.has(path)) parsed.set(path, ts.createSourceFile(path, read(path), version));
    return parsed.get(path);
  };
  const program = ts.createProgram([...texts.keys()], options, host);
  return [...texts.keys()]
    .flatMap((path) => program.getSemanticDiagnostics(program.getSourceFile(path)))
    .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, ' '))
    .filter((message) => unresolved.test(message));
}

it('planted bugs use only names that exist', () => {
  expect(bugs.flatMap((bug) => errorsOf(bug).map((message) => `${bug.name}: ${message}`))).toEqual([]);
});
