/** Runs stages and prints their summary. Only tests count as passed, but every kind of failure counts as failed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';

/** This timeout only catches a hung stage; it is not a performance check. */
const stageTimeout = '45m';

export class Runner {
  passed = 0;
  failures = [];
  #stageTimes = [];
  #fileTimes = [];
  #child;
  #isInterrupted = false;

  /** Runs stages until one fails. Returns whether all passed. */
  async run(stages) {
    const before = this.failures.length;
    for (const stage of stages) {
      if (this.#isInterrupted) return false;
      await this.#runStage(stage);
      if (this.failures.length > before) return false;
    }
    return true;
  }

  interrupt(signal) {
    this.#isInterrupted = true;
    this.failures.push(`interrupted by ${signal}`);
    // `timeout` forwards the signal to the stage's whole process group.
    this.#child?.kill('SIGTERM');
  }

  async #runStage({ name, command, isTest }) {
    console.log(`\n=== ${name}`);
    const [started, before] = [performance.now(), this.failures.length];
    const directory = mkdtempSync(join(tmpdir(), 'distributed-ci-'));
    const report = join(directory, 'report.json');
    const reporters = isTest ? ['--reporter=default', '--reporter=json', `--outputFile.json=${report}`] : [];
    this.#child = spawn('timeout', ['--verbose', '--kill-after=15', stageTimeout, ...command, ...reporters], {
      stdio: ['ignore', 'inherit', 'inherit'],
    });
    try {
      const [code, signal] = await once(this.#child, 'exit');
      if (isTest) this.#count(name, JSON.parse(readFileSync(report, 'utf8')));
      if (code !== 0 && this.failures.length === before) this.failures.push(`${name}: exited with ${code ?? signal}`);
    } catch (error) {
      this.failures.push(`${name}: no result: ${error.message}`);
    }
    rmSync(directory, { recursive: true });
    this.#stageTimes.push({ name, ms: performance.now() - started });
  }

  #count(stage, { testResults, numPassedTests }) {
    const before = this.failures.length;
    this.passed += numPassedTests;
    for (const file of testResults) {
      const name = `${stage}: ${relative('.', file.name)}`;
      this.#fileTimes.push({ name, ms: file.endTime - file.startTime });
      // A test stays pending if its worker dies.
      const failed = file.assertionResults.filter(({ status }) => status === 'failed' || status === 'pending');
      for (const test of failed) this.failures.push(`${name}: ${test.fullName} (${test.status})`);
      if (file.status === 'failed' && failed.length === 0) this.failures.push(`${name}: failed outside its tests`);
    }
    if (numPassedTests === 0 && this.failures.length === before) this.failures.push(`${stage}: no test ran`);
  }

  printSummary() {
    const row = ({ name, ms }) => `${(ms / 1000).toFixed(0).padStart(5)} s  ${name}`;
    const sections = {
      'slowest files': this.#fileTimes
        .toSorted((a, b) => b.ms - a.ms)
        .slice(0, 20)
        .map(row),
      stages: [...this.#stageTimes, { name: 'total', ms: performance.now() }].map(row),
      failures: this.failures,
    };
    for (const [title, lines] of Object.entries(sections))
      if (lines.length > 0) console.log(`\n=== ${title}\n${lines.join('\n')}`);
    console.log(`\n${this.passed} passed, ${this.failures.length} failed`);
  }
}
