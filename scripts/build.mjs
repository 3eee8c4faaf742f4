#!/usr/bin/env node
/**
 * `node scripts/build.mjs [build ...]` runs the named builds (scripts/stamp.mjs lists them), by default all: TypeScript
 * by tsc, and its bundle and the web page by Vite, into dist/; tools by tsc and kernels by asc
 * (scripts/build-kernel.mjs) into build/; all at once.
 *
 * It fails if one fails or makes no output, because asc can fail without a message. It overwrites outputs in place,
 * so that a program that starts meanwhile finds them, and removes outputs without a source at the end.
 */

import { spawn } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { generateNumbers } from './numbers.mjs';
import {
  allBuilds,
  bundleEntryFiles,
  clearStamp,
  copiedFiles,
  distBuilds,
  exportedModules,
  filesUnder,
  hashInputs,
  isBuilt,
  libraryModules,
  modulesOf,
  outputsOf,
  writeStamp,
} from './stamp.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));

const running = new Set();

const say = (text) => process.stderr.write(`build: ${text}\n`);

function fail(text) {
  say(text);
  for (const child of running) child.kill();
  process.exit(1);
}

/** Runs a script of Node.js with its output on stderr. */
function run(what, script, ...args) {
  const child = spawn(process.execPath, [join(root, script), ...args], { cwd: root, stdio: ['ignore', 2, 2] });
  running.add(child);
  return new Promise((resolve) => {
    child.once('error', (error) => fail(`${what} failed (${error.message})`));
    child.once('exit', (code, signal) => {
      running.delete(child);
      if (code === 0) resolve();
      else fail(`${what} failed (${signal ? `killed by ${signal}` : `exit code ${code}`})`);
    });
  });
}

/** tsc leaves the outputs of deleted sources in place, where an import would still find them. */
function removeOrphans(directory, builds) {
  const alive = new Set(builds.flatMap((build) => outputsOf(root, build)));
  for (const path of filesUnder(root, directory)) if (!alive.has(path)) rmSync(join(root, path));
}

/**
 * Copies msgpackr into dist/vendor/. As a dependency of the package it would install `msgpackr-extract`, a native addon
 * that the program does not use, and npm would warn every user of its install script. Compiled modules import the copy
 * by its path, because Yarn's Plug'n'Play resolves only the names of declared dependencies.
 */
function copyPackages() {
  for (const [source, copy] of copiedFiles) cpSync(join(root, source), join(root, copy));
}

const tsc = (project, ...flags) => run('tsc', 'node_modules/typescript/lib/tsc.js', '-p', project, ...flags);

/** Rewrites a compiled module. `edit` gets its code, and the relative path from there to dist/. */
function rewrite(path, edit) {
  const code = readFileSync(join(root, path), 'utf8');
  const edited = edit(code, posix.relative(posix.dirname(path), 'dist'));
  if (edited !== code) writeFileSync(join(root, path), edited);
}

async function compileProgram() {
  // An outdated bundle must never start. Its chunks stay until it is rebuilt, for running processes.
  for (const path of bundleEntryFiles) rmSync(join(root, path), { force: true });
  // Until then, and in a clone that has no bundler, the package's exports lead to the modules.
  mkdirSync(join(root, 'dist/bundle/exports'), { recursive: true });
  for (const [name, module] of Object.entries(exportedModules))
    writeFileSync(join(root, `dist/bundle/exports/${name}.js`), `export * from '../../${module}.js';\n`);
  await tsc('.');
  for (const name of modulesOf(root))
    rewrite(`dist/${name}.js`, (code, dist) =>
      code.replace("from 'msgpackr/pack'", `from '${dist}/vendor/msgpackr/index.js'`),
    );
}

/**
 * Compiles the library a second time, into dist/cjs/, for a `require` that cannot load ES modules: that of Jest, and of
 * Node.js before 20.19. `import.meta.url` becomes the URL of the ES module, so both find the same kernel and threads.
 * The program's declarations are copied there, because their directory tells TypeScript that they describe CommonJS.
 */
async function compileCommonJs() {
  const format = ['--module', 'commonjs', '--moduleResolution', 'bundler', '--verbatimModuleSyntax', 'false'];
  // With --isolatedModules, tsc writes the same files in half the time.
  const unchecked = ['--noCheck', '--isolatedModules'];
  await tsc('.', ...format, ...unchecked, '--outDir', 'dist/cjs', '--declaration', 'false', '--removeComments');
  for (const name of libraryModules(root)) cpSync(join(root, `dist/${name}.d.ts`), join(root, `dist/cjs/${name}.d.ts`));
  writeFileSync(join(root, 'dist/cjs/package.json'), '{ "type": "commonjs" }\n');
  for (const name of libraryModules(root))
    rewrite(`dist/cjs/${name}.js`, (code, dist) => {
      const url = `new URL(${JSON.stringify(`${dist}/${name}.js`)}, require("node:url").pathToFileURL(__filename)).href`;
      return code
        .replaceAll('import.meta.url', url)
        .replace('require("msgpackr/pack")', `require("${dist}/vendor/msgpackr/index.cjs")`);
    });
}

/**
 * Compiles tools/ alone, and points its imports of src/ at dist/: a tool runs the same modules as the program, with any
 * mutant that is planted there. `npm run typecheck` checks its types.
 */
async function compileTools() {
  await tsc('tools', '--noEmit', 'false', '--noCheck', '--noResolve', '--outDir', 'build');
  for (const path of outputsOf(root, 'tools'))
    rewrite(path, (code, dist) => code.replace(/(?<=from ')(\.\.\/)+src(?=\/)/g, dist));
  removeOrphans('build/tools', ['tools']);
}

/** Runs a compiler for some of the builds, checks that it made its outputs, and notes that. */
async function make(what, builds, compile) {
  if (builds.length === 0) return;
  say(`compiling ${what}`);
  const started = performance.now();
  const inputs = builds.map((build) => hashInputs(root, build));
  for (const build of builds) clearStamp(root, build);
  await compile();
  for (const [i, build] of builds.entries()) {
    const missing = outputsOf(root, build).find((path) => !existsSync(join(root, path)));
    if (missing !== undefined) fail(`${missing} was not made`);
    writeStamp(root, build, inputs[i]);
  }
  say(`compiled ${what} in ${((performance.now() - started) / 1000).toFixed(1)} s`);
}

const names = process.argv.length > 2 ? process.argv.slice(2) : allBuilds(root);
const unknown = names.find((name) => !allBuilds(root).includes(name));
if (unknown !== undefined) fail(`there is no build '${unknown}', only ${allBuilds(root).join(', ')}`);
const needsProgram = names.includes('commonjs') || names.includes('bundle');
if (needsProgram && !names.includes('program') && !isBuilt(root, 'program')) names.push('program');

const typeScript = names.filter((name) => ['program', 'commonjs', 'bundle', 'tools'].includes(name));
const page = names.filter((name) => name === 'page');
const kernels = names.filter((name) => ![...typeScript, ...page, 'numbers'].includes(name));
if (kernels.length > 0 || names.includes('numbers')) await generateNumbers(root);
await Promise.all([
  make(`the kernel (${kernels.join(', ')})`, kernels, () => run('the kernel', 'scripts/build-kernel.mjs', ...kernels)),
  make('the page', page, () => run('the page', 'scripts/build-page.mjs')),
  make('TypeScript', typeScript, async () => {
    copyPackages();
    if (names.includes('program')) await compileProgram();
    if (names.includes('commonjs')) await compileCommonJs();
    if (names.includes('bundle')) await run('the bundle', 'scripts/build-bundle.mjs');
    if (names.includes('tools')) await compileTools();
    removeOrphans('dist', distBuilds);
  }),
]);
