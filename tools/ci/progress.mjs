/** Keeps the results of finished stages, so that a killed run resumes. They hold only for the files of that run. */
import { execFileSync } from 'node:child_process';
import { createHash, randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { resultsPage } from './report.mjs';

/** A hash of all files that Git does not ignore, except the page that a run writes. */
function hashTree() {
  const listed = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard']);
  const hash = createHash('sha256');
  for (const path of `${listed}`.split('\0').sort()) {
    if (path === resultsPage || !statSync(path, { throwIfNoEntry: false })?.isFile()) continue;
    const bytes = readFileSync(path);
    hash.update(`${path}\0${bytes.length}\0`).update(bytes);
  }
  return hash.digest('hex');
}

export class Progress {
  #path;
  #state;
  #lastEndedAt = 0;

  constructor(path) {
    this.#path = path;
    const tree = hashTree();
    const saved = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined;
    this.#state = saved?.tree === tree ? saved : { tree, freshSeed: randomInt(10 ** 6, 2 ** 30), attempts: [] };
  }

  /** It stays until the run has passed, because a pass with another seed would hide a failure. */
  get freshSeed() {
    return this.#state.freshSeed;
  }

  /** The result of each stage that has run, oldest first. Its `elapsedMs` is the time since the one before it ended. */
  get attempts() {
    return this.#state.attempts;
  }

  latest(name) {
    return this.attempts.findLast((result) => result.name === name);
  }

  add(result) {
    if (hashTree() !== this.#state.tree) throw new Error('files have changed during the run; start it again');
    this.attempts.push({ ...result, elapsedMs: performance.now() - this.#lastEndedAt });
    this.#lastEndedAt = performance.now();
    mkdirSync(dirname(this.#path), { recursive: true });
    writeFileSync(`${this.#path}.new`, JSON.stringify(this.#state));
    renameSync(`${this.#path}.new`, this.#path);
  }

  clear() {
    rmSync(this.#path, { force: true });
  }
}
