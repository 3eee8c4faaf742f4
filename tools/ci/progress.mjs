/** Keeps the seed of a suite and the attempts of its stages until it has passed, so that a later run resumes. */
import { spawnSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { rmSync } from 'node:fs';
import { availableParallelism, cpus, totalmem, type } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { hasFailed, hashCode, hasUncommittedCode, readJson, recordPath, writeJson } from './records.mjs';

function describeMachine() {
  const redis = spawnSync('redis-server', ['--version'], { encoding: 'utf8' }).stdout?.match(/v=(\S+)/)?.[1];
  const hardware = `${availableParallelism()} cores (${cpus()[0]?.model}), ${Math.round(totalmem() / 2 ** 30)} GiB`;
  return `${type()}, ${hardware}, Node.js ${process.versions.node}, ${redis ? `Redis ${redis}` : 'no Redis'}`;
}

export class Progress {
  #path;
  #hashes = hashCode();
  #lastEndedAt = 0;
  /** It outlasts every edit, because a pass with another seed would hide a failure. */
  freshSeed;
  /** The result of each stage that has run, oldest first. Its `elapsedMs` is the time since the one before it ended. */
  attempts;

  constructor(suite) {
    this.#path = `.ci/results/${suite}.json`;
    const unfinished = readJson(this.#path);
    const record = readJson(recordPath(suite));
    // A failed record may have come from another clone, and its seed takes precedence.
    const saved = record && hasFailed(record) && record.freshSeed !== unfinished?.freshSeed ? record : unfinished;
    this.freshSeed = saved?.freshSeed ?? randomInt(10 ** 6, 2 ** 30);
    this.attempts = saved?.attempts.filter((one) => one.failures.length > 0 || this.#isValid(one)) ?? [];
  }

  /** A pass outlasts a change of the checks only if they were committed, so that the history shows what has run. */
  #isValid({ product, checks, node, isUncommitted }) {
    const hasKnownChecks = !isUncommitted || checks === this.#hashes.checks;
    return product === this.#hashes.product && node === process.versions.node && hasKnownChecks;
  }

  latest(name) {
    return this.attempts.findLast((result) => result.name === name);
  }

  add(result) {
    const isChanged = !isDeepStrictEqual(hashCode(), this.#hashes);
    // An edit during a stage voids its pass, but must not erase its failure.
    if (!isChanged || result.failures.length > 0) {
      const source = { ...this.#hashes, node: process.versions.node, isUncommitted: hasUncommittedCode() };
      const elapsedMs = performance.now() - this.#lastEndedAt;
      this.attempts.push({ ...result, ...source, machine: describeMachine(), elapsedMs });
      this.#lastEndedAt = performance.now();
      this.save();
    }
    if (isChanged) throw new Error('files have changed during the run; start it again');
  }

  save() {
    writeJson(this.#path, { freshSeed: this.freshSeed, attempts: this.attempts });
  }

  clear() {
    rmSync(this.#path, { force: true });
  }
}
