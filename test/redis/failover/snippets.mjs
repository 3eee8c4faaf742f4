/**
 * The code by which the README, docs/ and examples/ connect to a cluster, taken from those files.
 *
 * A snippet is a `const` with all that it needs: the imports and declarations that it names, from anywhere in its file,
 * and the statement with `await name.….connect()` if there is one. So a page may build on its earlier blocks, and one
 * block may show several clients.
 */
import { readdirSync, readFileSync } from 'node:fs';

const root = new URL('../../../', import.meta.url);
/** Without the blocks that start a server of their own, which test/testing/test-server/guide.long.test.ts runs. */
export const read = (file) =>
  readFileSync(new URL(file, root), 'utf8').replace(/^```[jt]s\n.*?^```/gms, (block) =>
    file === 'docs/guides/test-server.md' || (file === 'README.md' && block.includes('startTestServer')) ? '' : block,
  );
const filesIn = (folder, ending) =>
  readdirSync(new URL(folder, root)).flatMap((name) => (name.endsWith(ending) ? [folder + name] : []));
export const files = [
  'README.md',
  ...filesIn('docs/', '.md'),
  ...filesIn('docs/guides/', '.md'),
  ...filesIn('docs/operating/', '.md'),
  ...filesIn('docs/reference/', '.md'),
  ...filesIn('examples/', '.mjs'),
];

/** A statement ends with its line, or else with the next line that has its indentation and ends in a semicolon. */
const statement = /^( *)((?:import|const|let|await|while) (?:.*;(?= \/\/|$)|.*\n(?:\1 .*\n)*\1\S.*;$))/gm;

export function statementsOf(file) {
  const text = read(file);
  const blocks = file.endsWith('.md') ? [...text.matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code]) => code) : [text];
  // Blocks that are programs of their own repeat statements.
  const codes = new Set([...blocks.join('').matchAll(statement)].map(([, , code]) => code));
  return [...codes].flatMap((code) => {
    const [, one, several, from] = /^import (?:(\w+)|\{ (.*) \}) from (.*);/.exec(code) ?? [];
    if (one) return { name: one, code: `const { default: ${one} } = await load(${from});` };
    if (several) return several.split(', ').map((name) => ({ name, code: `const { ${name} } = await load(${from});` }));
    return { name: /^(?:const|let) (\w+)/.exec(code)?.[1], code };
  });
}

/** The variables that code names: no properties, and no words in quotes. */
const variablesIn = (code) => code.replace(/'.*?'|`.*?`/g, '').match(/(?<![^.]\.)\b[a-z]\w*\b(?!:)/gi);

/** The code that makes the variable `name` of a file. */
export function snippet(file, name) {
  const all = statementsOf(file);
  const declaration = (variable) => all.find((one) => one.name === variable);
  if (!declaration(name)) throw new Error(`${file} declares no ${name}`);
  const connects = all.filter(({ code }) => code.includes(`await ${name}.`) && code.includes('.connect()'));
  const needed = new Set([declaration(name), ...connects]);
  for (const { code } of needed) for (const one of variablesIn(code).map(declaration)) if (one) needed.add(one);
  return all.flatMap((one) => (needed.has(one) ? one.code : [])).join('\n');
}

async function library(name) {
  const loaded = await import(name === 'distributed/client' ? new URL('dist/client/client.js', root) : name);
  // GLIDE would log to standard output, which is for the answers of the programs.
  if (name === '@valkey/valkey-glide') loaded.Logger.init('off');
  return loaded;
}

const AsyncFunction = (async () => {}).constructor;

/**
 * Runs a snippet, and resolves with its variable.
 *
 * `ports` replace 8080, 8081 and 8082. `version` is a package that replaces the one of its name, as `ioredis-5` does.
 * `edit` changes the code. `ca` and `password` are for TLS and the user `app`. Timeouts that allow for scripts of a
 * minute become 10 s, so that no test waits minutes for a command that was lost.
 */
export async function run(file, name, { ports, version = '', edit = (code) => code, ca, password }) {
  const code = edit(snippet(file, name))
    .replace(/\b808([012])\b/g, (_, i) => ports[i % ports.length])
    .replaceAll('Timeout: 130_000', 'Timeout: 10_000')
    .replaceAll('10.0.0.1', '127.0.0.1')
    .replace('certs/ca.pem', ca);
  const load = (from) => library(version.startsWith(from) ? version : from);
  process.env.DISTRIBUTED_ADDRESSES = ports.map((port) => `127.0.0.1:${port}`).join();
  const scope = { load, password, console: { log() {}, error() {} } };
  const make = new AsyncFunction(...Object.keys(scope), `${code}\nreturn ${name};`);
  return make(...Object.values(scope));
}
