/** Which files decide the result of a job. A job runs again when their hash changes, so a doubtful file counts. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { posix } from 'node:path';
import { numberTables } from '../../scripts/stamp.mjs';
import { resultsPage } from './report.mjs';

export const hashOf = (...parts) => createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 16);

/** The contents of all files that Git does not ignore, by path. */
export function readTree() {
  const listed = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard']);
  const paths = `${listed}`.split('\0').filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
  return new Map(paths.sort().map((path) => [path, readFileSync(path, 'latin1')]));
}

export class Inputs {
  #texts;
  #hashes;

  constructor(tree) {
    // A run writes the results page and the mutants' seeds, and must not outdate itself by that.
    this.#texts = new Map(tree);
    this.#texts.delete(resultsPage);
    this.#texts.set('tools/mutants.json', tree.get('tools/mutants.json').replace(/\s*"seed": \d+,/g, ''));
    this.#hashes = [...this.#texts].map(([path, text]) => [path, hashOf(path, text)]);
  }

  #hash(isInput) {
    return hashOf(this.#hashes.flatMap(([path, hash]) => (isInput(path) ? hash : [])).join());
  }

  /** The entries, and the modules under `directory` that they name, directly or not. */
  #modulesOf(entries, directory = '') {
    const found = new Set(entries);
    for (const file of found)
      for (const [, name] of this.#texts.get(file)?.matchAll(/'(\.\.?\/[^']+\.m?js)'/g) ?? []) {
        const path = posix.join(file, '..', name).replace(/\.js$/, '.ts');
        if (path.startsWith(directory) && this.#texts.has(path)) found.add(path);
      }
    return found;
  }

  #codeOf(test) {
    return [...this.#modulesOf([test], 'test/')].map((path) => this.#texts.get(path)).join('\n');
  }

  /** All files, except other tests, the lists of planted bugs and the manual if the test does not read them. */
  ofTest(test) {
    const listsFiles = /filesUnder\(|ls-files|readTree\(/.test(this.#texts.get(test));
    const code = this.#codeOf(test).replace(/^\s*(\/\/|\/?\*).*/gm, '');
    const readsManual = listsFiles || /\.md\b|\b(docs|pack|tarball|clone)\b/.test(code);
    return this.#hash((path) => {
      if (path.endsWith('.test.ts')) return path === test || listsFiles;
      if (/^tools\/(mutants|faults)\.json$/.test(path)) return listsFiles || test.startsWith('test/tools/');
      return readsManual || !path.endsWith('.md');
    });
  }

  /** The kernel, the build, the simulation's modules, and those of `runner`. */
  ofSimulation(runner) {
    const modules = this.#modulesOf(['tools/sim.mjs', 'tools/sim/main.ts', runner, ...numberTables]);
    return this.#hash((path) => modules.has(path) || /^(assembly\/|scripts\/|[at]sconfig|package-lock)/.test(path));
  }

  /** The variables of `env` that change a test's sizes, seeds or programs, as `NAME=value`. */
  optionsOf(test, env) {
    const reads = this.#codeOf(test).match(/process\.env\.\w+|\{[^{}]*\} = process\.env/g) ?? [];
    const names = [...new Set(reads.join().match(/\b[A-Z][A-Z_]+\b/g)), 'FAST_CHECK_SEED'];
    // The results are published, so they must hold no secret and no local path.
    return names
      .filter((name) => name in env && !/^(PATH|CA|PREFIX|TOKEN|DISTRIBUTED_\w+)$/.test(name))
      .map((name) => `${name}=${posix.basename(env[name])}`);
  }
}
