/**
 * The jobs of `.ci/full` (scheduler.mjs): one test file in one project, one seed, one mutant or one planted fault. A
 * job's `group` is its row in the results, and its name, `paths` and `shard` select it. This module needs the build.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fullSeeds, lowRates, repeatedSeeds, shortfalls } from '../../build/tools/sim/coverage.js';
import { simulate } from '../simulate.mjs';
import { runCommand, runTestFile } from './commands.mjs';
import { hashOf, Inputs, readTree } from './inputs.mjs';
import { vitest } from './stages.mjs';

/** All seeds are in one shard, because their coverage is checked together. */
const shards = { tests: [1, 2, 3, 4, 5, 6, 7, 8], simulation: [9], bugs: [10, 11, 12] };
const seedsPerWarning = 60;

/** The checks that only `--release` adds, with the file that reads their options, and their npm script. */
const releaseChecks = [
  ['redis-diff', 'test/redis/diff.ts', 'test:redis-diff'],
  ['kubernetes', 'test/deploy/kubernetes.check.ts', 'test:kubernetes'],
  ['timings', 'test/timings/measure.ts', 'bench:timings'],
  ['soak', 'test/soak/applications.load.test.ts', 'soak -- --applications 30'],
];

/** Only these tests start other programs, whose installation needs root. */
const needsPackages = (test) => /\.(proc|long|load)\./.test(test);

function testJobs(inputs) {
  const listed = JSON.parse(execFileSync(vitest[0], [vitest[1], 'list', '--filesOnly', '--json']));
  // The order is the same on every machine, so that they agree on the shards.
  const pairs = listed.map(({ projectName, file }) => [projectName, relative('.', file)]).sort();
  return pairs.map(([project, file]) => ({
    name: `${file} (${project})`,
    group: `test files: \`${project}\``,
    paths: [file],
    hash: inputs.ofTest(file),
    options: inputs.optionsOf(file, process.env),
    needsPackages: needsPackages(file),
    isAlone: project.endsWith('load'),
    command: [...vitest, 'run', '--mode', 'built', '--project', project, file],
    run: runTestFile,
  }));
}

const reportsOf = (jobs, records) => jobs.flatMap((job) => records.current(job).at(-1)?.report ?? []);

function seedJobs(batch, seeds, hash) {
  const group = `simulation: ${batch}`;
  const jobs = seeds.map((seed) => ({
    name: `simulation/${batch}/${seed}`,
    group,
    hash,
    options: [],
    batch,
    seed,
    run,
  }));
  async function* run(chosen, { records, signal }) {
    for await (const report of simulate(
      chosen.map(({ seed }) => seed),
      { signal },
    )) {
      const { seed, checker, message } = report;
      if (checker) {
        yield { outcome: 'failed', detail: `${checker}: ${message}\nreplay: npm run sim -- --seed ${seed}` };
        continue;
      }
      const reports = [...reportsOf(jobs, records), report];
      if (reports.length % seedsPerWarning === 0) for (const line of lowRates(reports)) console.log(`warning: ${line}`);
      yield { outcome: 'passed', report };
    }
  }
  return jobs;
}

function simulationJobs(inputs) {
  const hash = inputs.ofSimulation('tools/simulate.mjs');
  const [seeds, repeats] = [seedJobs('seeds', fullSeeds, hash), seedJobs('repeats', repeatedSeeds, hash)];
  const coverage = {
    name: 'simulation/coverage',
    group: 'simulation: coverage and determinism',
    hash: hashOf(hash, inputs.ofSimulation('tools/sim/coverage.ts')),
    options: [],
    needs: [...seeds, ...repeats],
    *run(_, { records }) {
      const problems = shortfalls(reportsOf(seeds, records), reportsOf(repeats, records));
      yield { outcome: problems.length === 0 ? 'passed' : 'failed', detail: problems.join('\n') };
    },
  };
  return [...coverage.needs, coverage];
}

/** `list` is `mutants` or `faults`. `flags` go to its runner. */
function bugJobs(inputs, list, flags = []) {
  const runner = `tools/${list}.mjs`;
  const ofSimulation = inputs.ofSimulation(runner);
  return JSON.parse(readFileSync(`tools/${list}.json`, 'utf8')).map((bug) => ({
    name: `${list}/${bug.name}`,
    group: `\`npm run ${list}\``,
    paths: bug.edits.map(({ file }) => file),
    hash: hashOf(bug.test ? inputs.ofTest(bug.test) : ofSimulation, { ...bug, seed: undefined }),
    options: bug.test ? inputs.optionsOf(bug.test, process.env) : flags,
    needsPackages: bug.test && needsPackages(bug.test),
    isAlone: bug.test?.endsWith('.load.test.ts'),
    command: ['node', runner, ...flags, bug.name],
    run: runCommand,
  }));
}

function releaseJobs(inputs) {
  return releaseChecks.map(([name, file, script]) => ({
    name: `release/${name}`,
    group: `\`npm run ${script}\``,
    hash: inputs.ofTest(file),
    options: inputs.optionsOf(file, process.env),
    needsPackages: true,
    isAlone: true,
    command: ['npm', 'run', ...script.split(' ')],
    run: runCommand,
  }));
}

export function allJobs({ isRelease, mutantSeconds }) {
  const inputs = new Inputs(readTree());
  const deal = (jobs, numbers) => jobs.map((job, i) => ({ ...job, shard: numbers[i % numbers.length] }));
  const mutants = bugJobs(inputs, 'mutants', mutantSeconds ? [`--seconds=${mutantSeconds}`] : []);
  return [
    ...deal(testJobs(inputs), shards.tests),
    ...deal(simulationJobs(inputs), shards.simulation),
    ...deal([...mutants, ...bugJobs(inputs, 'faults')], shards.bugs),
    ...(isRelease ? releaseJobs(inputs) : []),
  ];
}
