/** Makes the record of a finished run, and renders the results page from the records alone. */

import { readFileSync } from 'node:fs';
import { missedTable } from '../timings-verdict.mjs';
import { promises } from './promises.mjs';
import { hashCode, readJson, recordPath, resultsOf, suites } from './records.mjs';
import { failuresOf, sum } from './runner.mjs';

export const resultsPage = 'docs/how-it-is-tested.md';
const maxListedFailures = 20;

const count = (number) => number.toLocaleString('en-US');
const firstLine = (text) => text.split('\n')[0];
const code = (text) => `\`${firstLine(text).replaceAll('`', "'")}\``;
const row = (...cells) => `| ${cells.join(' | ')} |`;
const durations = (results) => results.map(({ name, ms }) => `${name} ${(ms / 60_000).toFixed(1)}`).join(', ');

/** `stages` are names. The record copies what the page needs from the tree, so that no later change alters the page. */
export function recordOf(suite, stages, { attempts, freshSeed }) {
  const results = resultsOf({ stages, attempts });
  const bugs = plantedBugs(results);
  const rows = promises.map((one) => ({ ...one, caught: caught(bugsOf(one, bugs)) }));
  return {
    version: readJson('package.json').version,
    date: new Date().toISOString().slice(0, 10),
    machine: [...new Set(results.map(({ machine }) => machine))].join('; '),
    ...hashCode(),
    freshSeed,
    stages,
    // Stack traces and the times of single files would bury the results.
    attempts: attempts.map((one) => ({ ...one, files: undefined, failures: one.failures.map(firstLine) })),
    ...(suite === 'full' && { caught: caught(bugs), promises: rows }),
  };
}

function describeRun(record) {
  const results = resultsOf(record);
  const failures = failuresOf(results);
  const attempts = record.attempts.filter(({ product }) => product === record.product);
  const pastFailures = (some) => [...new Set(failuresOf(some))].filter((failure) => !failures.includes(failure));
  return {
    ...record,
    results,
    version: `${record.version}${results.some((one) => one.isUncommitted) ? ' with uncommitted changes' : ''}`,
    minutes: Math.round(sum(attempts, 'elapsedMs') / 60_000),
    failures,
    earlierFailures: pastFailures(attempts),
    otherProductFailures: pastFailures(record.attempts.filter((one) => !attempts.includes(one))),
  };
}

function verdictOf({ failures, earlierFailures }) {
  if (failures.length > 0) return '**failed**';
  return earlierFailures.length > 0 ? '**passed only when failed stages were repeated**' : 'passed';
}

function listFailures({ failures, earlierFailures, otherProductFailures }) {
  const lines = [
    ...failures.map((failure) => `- Failed: ${code(failure)}`),
    ...earlierFailures.map((failure) => `- Failed in an earlier attempt: ${code(failure)}`),
    ...otherProductFailures.map((failure) => `- Failed before the product changed: ${code(failure)}`),
  ];
  const more = lines.length - maxListedFailures;
  return lines.length === 0 ? [] : ['', ...lines.slice(0, maxListedFailures), ...(more > 0 ? [`- ${more} more`] : [])];
}

function listCaveats({ results, checks }) {
  const note = (text, names) => (names.length > 0 ? ['', `${text}: ${names.join(', ')}.`] : []);
  const older = results.filter((one) => one.checks !== checks).map(({ name }) => name);
  const unjudged = results.flatMap((one) => one.unjudged ?? []);
  return [
    ...note('Tests or tools changed after these stages had passed, and they were not repeated', older),
    ...note('These scenarios had too few runs to judge their coverage', unjudged),
  ];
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

function formatRelease(run) {
  const rows = run.promises.map((one) =>
    row(one.promise, [...one.checkers, ...one.tests.map(code)].join(', '), one.caught, code(one.command)),
  );
  const missed = run.results.flatMap((result) => result.missed ?? []);
  const misses = missed.length > 0 ? `, and missed ${missed.length} of its timing targets` : '';
  return [
    `Version ${run.version} ${verdictOf(run)} on ${run.date}${misses}.`,
    ...listFailures(run),
    ...listCaveats(run),
    ...missedTable(missed),
    '',
    row('the run', ''),
    '|---|---|',
    row('machine', run.machine),
    row('duration', `${run.minutes} minutes`),
    row('tests that passed', count(sum(run.results, 'tests'))),
    row('random simulation', simulated(run.results)),
    row('planted bugs caught', run.caught),
    row('minutes of each stage', durations(run.results)),
    '',
    row('promise', 'checkers and tests', 'planted bugs caught', 'try it'),
    '|---|---|--:|---|',
    ...rows,
  ].join('\n');
}

const formatSearch = (run) =>
  [
    `Version ${run.version} ${verdictOf(run)} on ${run.date}: ${simulated(run.results)}.`,
    `It ran on ${run.machine}.`,
    `Its fresh seeds began at ${run.freshSeed}. It took ${run.minutes} minutes: ${durations(run.results)}.`,
    ...listFailures(run),
    ...listCaveats(run),
  ].join('\n');

const formats = { full: formatRelease, search: formatSearch };

export const sectionOf = (suite) => new RegExp(`(?<=<!-- ${suite} -->\n).*(?=\n<!-- /${suite} -->)`, 's');

/** The results page, with the section of each suite that has a record rendered from it. */
export function renderPage() {
  let page = readFileSync(resultsPage, 'utf8');
  for (const suite of suites) {
    if (!sectionOf(suite).test(page)) throw new Error(`${resultsPage} lacks <!-- ${suite} --> or <!-- /${suite} -->`);
    const record = readJson(recordPath(suite));
    if (record) page = page.replace(sectionOf(suite), () => formats[suite](describeRun(record)));
  }
  return page;
}
