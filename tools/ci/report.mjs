/** Writes the results of a finished run into the manual. They name their version, so no later change outdates them. */
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, totalmem, type } from 'node:os';
import { missedTable } from '../timings-verdict.mjs';
import { promises } from './promises.mjs';
import { failuresOf, sum } from './runner.mjs';

export const resultsPage = 'docs/how-it-is-tested.md';
const maxListedFailures = 20;

const outputOf = (program, ...args) => spawnSync(program, args, { encoding: 'utf8' }).stdout?.trim();
const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));
const count = (number) => number.toLocaleString('en-US');
const code = (text) => `\`${text.split('\n')[0].replaceAll('`', "'")}\``;
const row = (...cells) => `| ${cells.join(' | ')} |`;
const durations = (results) => results.map(({ name, ms }) => `${name} ${(ms / 60_000).toFixed(1)}`).join(', ');

/** `results` has the latest result of each stage. */
export function describeRun(results, { attempts, freshSeed }) {
  const isChanged = outputOf('git', 'status', '--porcelain', '--', '.', `:!${resultsPage}`) !== '';
  const redis = outputOf('redis-server', '--version')?.match(/v=(\S+)/)?.[1];
  const hardware = `${availableParallelism()} cores (${cpus()[0]?.model}), ${Math.round(totalmem() / 2 ** 30)} GiB`;
  const failures = failuresOf(results);
  return {
    results,
    freshSeed,
    version: `${readJson('package.json').version}${isChanged ? ' with uncommitted changes' : ''}`,
    date: new Date().toISOString().slice(0, 10),
    machine: `${type()}, ${hardware}, Node.js ${process.versions.node}, ${redis ? `Redis ${redis}` : 'no Redis'}`,
    minutes: Math.round(sum(attempts, 'elapsedMs') / 60_000),
    failures,
    earlierFailures: [...new Set(failuresOf(attempts))].filter((failure) => !failures.includes(failure)),
  };
}

function verdictOf({ failures, earlierFailures }) {
  if (failures.length > 0) return '**failed**';
  return earlierFailures.length > 0 ? '**passed only when failed stages were repeated**' : 'passed';
}

function listFailures({ failures, earlierFailures }) {
  const lines = [
    ...failures.map((failure) => `- Failed: ${code(failure)}`),
    ...earlierFailures.map((failure) => `- Failed in an earlier attempt: ${code(failure)}`),
  ];
  const more = lines.length - maxListedFailures;
  return lines.length === 0 ? [] : ['', ...lines.slice(0, maxListedFailures), ...(more > 0 ? [`- ${more} more`] : [])];
}

const simulated = (results) =>
  `${count(sum(results, 'seeds'))} seeds in ${sum(results, 'hours').toFixed(1)} simulated hours`;

/** The planted bugs of the tree. One that has no verdict, because its stage broke, is not caught. */
function plantedBugs(results) {
  return ['mutants', 'faults'].flatMap((list) => {
    const verdicts = results.find(({ name }) => name === list)?.bugs ?? [];
    const isCaught = (bug) => verdicts.some((verdict) => verdict.name === bug.name && verdict.isCaught);
    return readJson(`tools/${list}.json`).map((bug) => ({ ...bug, isCaught: isCaught(bug) }));
  });
}

const caught = (bugs) =>
  bugs.length > 0 ? `${bugs.filter((bug) => bug.isCaught).length} of ${bugs.length}` : 'none planted';

/** A bug counts for each promise that has one of its checkers, or its test. */
export const bugsOf = ({ checkers, tests }, bugs) =>
  bugs.filter(
    (bug) => bug.checkers?.some((one) => checkers.includes(one)) || tests.some((path) => bug.test?.startsWith(path)),
  );

export function formatRelease(run) {
  const bugs = plantedBugs(run.results);
  const rows = promises.map((one) =>
    row(
      one.promise,
      [...one.checkers, ...one.tests.map(code)].join(', '),
      caught(bugsOf(one, bugs)),
      code(one.command),
    ),
  );
  const missed = run.results.flatMap((result) => result.missed ?? []);
  const misses = missed.length > 0 ? `, and missed ${missed.length} of its timing targets` : '';
  return [
    `Version ${run.version} ${verdictOf(run)} on ${run.date}${misses}.`,
    ...listFailures(run),
    ...missedTable(missed),
    '',
    row('the run', ''),
    '|---|---|',
    row('machine', run.machine),
    row('duration', `${run.minutes} minutes`),
    row('tests that passed', count(sum(run.results, 'tests'))),
    row('random simulation', simulated(run.results)),
    row('planted bugs caught', caught(bugs)),
    row('minutes of each stage', durations(run.results)),
    '',
    row('promise', 'checkers and tests', 'planted bugs caught', 'try it'),
    '|---|---|--:|---|',
    ...rows,
  ].join('\n');
}

export const formatSearch = (run) =>
  [
    `Version ${run.version} ${verdictOf(run)} on ${run.date}: ${simulated(run.results)}.`,
    `Its fresh seeds began at ${run.freshSeed}. It took ${run.minutes} minutes: ${durations(run.results)}.`,
    ...listFailures(run),
  ].join('\n');

/** Replaces the text between the markers of a suite. */
export function writeSection(name, text) {
  const [before, , after] = readFileSync(resultsPage, 'utf8').split(new RegExp(`<!-- /?${name} -->`));
  if (after === undefined) throw new Error(`${resultsPage} lacks the markers <!-- ${name} --> and <!-- /${name} -->`);
  writeFileSync(resultsPage, `${before}<!-- ${name} -->\n${text}\n<!-- /${name} -->${after}`);
}
