#!/usr/bin/env node
/**
 * Compiles the kernel: `node scripts/build-kernel.mjs target ...`. asconfig.json lists the targets: `release`, which
 * nodes use; `debug`, with checks; and the two for tests of the kernel's inside, which add the exports of
 * assembly/test-entry.ts. Each target has a process of its own, and two run at a time. It needs build/numbers/, which
 * scripts/build.mjs generates first.
 *
 * asc is called as a library, because its own start script adds source maps of the compiler, which take a third of its
 * time. It can report no error and make nothing (for an unknown target, or without its configuration). So this script
 * checks that the outputs exist and are newer than its start. It also checks that the text form has no data segment,
 * because a second instance on the same memory would write it again.
 */
import { isAscii } from 'node:buffer';
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join, resolve as resolvePath } from 'node:path';
import { fileURLToPath } from 'node:url';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const self = fileURLToPath(import.meta.url);
const root = fileURLToPath(new URL('..', import.meta.url));
const running = new Set();

function fail(text) {
  for (const child of running) child.kill();
  process.stderr.write(`build-kernel: ${text}\n`);
  process.exit(1);
}

function modified(path) {
  try {
    return statSync(path).mtimeMs;
  } catch {
    return 0;
  }
}

/**
 * Optimises with one run of Binaryen's own passes. The longer list of asc (`optimizeLevel`), run until nothing changes,
 * takes three times as long and makes no faster kernel, because V8 optimises again. Level 1 with one pass of inlining
 * halves the time of the build, but makes GET and encoding 5 to 10 % slower.
 *
 * The V8 of Node 20 inlines nothing, and loads the memory's address again after each call. Higher limits here gain
 * little, because they inline rare paths too. So the paths of SET and GET ask for it with `inline.always`.
 */
class Optimizer {
  afterCompile(module) {
    const { binaryen } = this;
    binaryen.setOptimizeLevel(3);
    binaryen.setShrinkLevel(0);
    // asc inlines up to these sizes in its release builds. Binaryen's own limits are lower.
    binaryen.setAlwaysInlineMaxSize(40);
    binaryen.setFlexibleInlineMaxSize(70);
    binaryen.setOneCallerInlineMaxSize(200);
    binaryen.setAllowInliningFunctionsWithLoops(true);
    module.optimize();
  }
}

/** Inlines small functions in the other builds, which would otherwise take twice as long for all that they do. */
class Inliner {
  afterCompile(module) {
    this.binaryen.setAlwaysInlineMaxSize(24);
    module.runPasses(['inlining']);
  }
}

/** Replaces each `ascii('text')` with the number that has those bytes in memory (assembly/globals.d.ts). */
function spellWords(source, path) {
  return source.replace(/\bascii\((['"])((?:\\.|(?!\1)[^\\])*)\1\)/g, (call, _, literal) => {
    const bytes = Buffer.from(runInNewContext(call.slice('ascii'.length)));
    if (bytes.length === 0 || bytes.length > 8 || !isAscii(bytes))
      fail(`${path}: ${literal} is not 1 to 8 ASCII bytes`);
    return `0x${bytes.reverse().toString('hex')}`;
  });
}

/** Replaces each `@at(OFFSET)` before a class with unused fields of that many bytes (assembly/globals.d.ts). */
function placeClasses(source, path) {
  return source.replace(/@at\((\w+)\)([^{]*\{)/g, (_, name, head) => {
    const layout = readFileSync(join(root, 'assembly/layout.ts'), 'utf8');
    const offset = Number(new RegExp(`^export const ${name}: usize = (\\w+);`, 'm').exec(layout)?.[1]);
    if (offset % 8 !== 0) fail(`${path}: ${name} is not a multiple of 8 in layout.ts`);
    return head + Array.from({ length: offset / 8 }, (_, i) => `unused${i}: u64;`).join('');
  });
}

/** Reads a file for asc, which tries several paths for an import and expects null for those that do not exist. */
function readFile(name, directory) {
  const path = resolvePath(directory, name);
  return existsSync(path) ? placeClasses(spellWords(readFileSync(path, 'utf8'), path), path) : null;
}

async function compile(target) {
  const outputs = ['wasm', 'wat'].map((ending) => `build/${target}.${ending}`);
  const before = outputs.map((path) => modified(join(root, path)));
  const entries = target.startsWith('test-') ? ['assembly/test-entry.ts'] : [];
  // Binaryen is WebAssembly too, and runs too briefly to gain from V8's optimiser.
  setFlagsFromString('--liftoff-only');
  const { default: asc } = await import('assemblyscript/asc');
  const { error } = await asc.main([...entries, '--baseDir', root, '--config', 'asconfig.json', '--target', target], {
    stdout: process.stderr,
    stderr: process.stderr,
    readFile,
    transforms: [target.endsWith('release') ? Optimizer : Inliner],
  });
  if (error) fail(`asc --target ${target} failed`);
  outputs.forEach((path, i) => {
    if (modified(join(root, path)) <= before[i]) fail(`asc --target ${target} ended well but did not write ${path}`);
  });
  const wat = readFileSync(join(root, `build/${target}.wat`), 'utf8');
  if (/^\s*\(data\b/m.test(wat))
    fail(`${target}: the module has a data segment; no string, array or static data is allowed in assembly/`);
}

function compileInProcess(target) {
  const child = spawn(process.execPath, [self, target], { stdio: ['ignore', 2, 2] });
  running.add(child);
  return new Promise((resolve) => {
    child.once('error', (error) => fail(`${target}: ${error.message}`));
    child.once('exit', (code) => {
      running.delete(child);
      if (code === 0) resolve();
      else fail(`${target} was not compiled`);
    });
  });
}

mkdirSync(join(root, 'build'), { recursive: true });
const waiting = process.argv.slice(2);
if (waiting.length === 1) await compile(waiting[0]);
else {
  const compileWaiting = async () => {
    for (let target = waiting.shift(); target; target = waiting.shift()) await compileInProcess(target);
  };
  await Promise.all([compileWaiting(), compileWaiting()]);
}
