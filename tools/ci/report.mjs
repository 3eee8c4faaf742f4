/** Generates the results in the manual from the records of `.ci/full`. */
import { readFileSync, writeFileSync } from 'node:fs';

export const resultsPage = 'docs/how-it-is-tested.md';

const statuses = ['passed', 'failed', 'outdated', 'pending'];
const distinct = (values) => [...new Set(values)];
const row = (cells) => `| ${cells.join(' | ')} |`;

/** What a reader must know about a job beyond the counts. */
function remarksOn(job, records) {
  const results = records.current(job);
  const failures = results.filter(({ outcome }) => outcome === 'failed').length;
  const remarks = (results.at(-1)?.options ?? []).map((option) => `Non-default in ${job.group}: \`${option}\``);
  if (records.status(job) === 'failed') remarks.push(`Failed: ${job.name}`);
  else if (failures > 0) remarks.push(`Passed, but failed ${failures} of ${results.length} runs: ${job.name}`);
  return remarks;
}

export function formatResults(jobs, records) {
  const rows = distinct(jobs.map(({ group }) => group)).map((group) => {
    const own = jobs.filter((job) => job.group === group).map((job) => records.status(job));
    return row([group, ...statuses.map((status) => own.filter((one) => one === status).length)]);
  });
  const results = jobs.flatMap((job) => records.current(job).slice(-1));
  const tests = results.reduce((sum, result) => sum + (result.tests ?? 0), 0);
  const remarks = [
    `Tests in the files that passed: ${tests.toLocaleString('en-US')}`,
    ...results.map(({ versions }) => `Run with ${versions}`),
    ...jobs.flatMap((job) => remarksOn(job, records)),
  ];
  const list = distinct(remarks).map((remark) => `- ${remark}`);
  return [row(['jobs', ...statuses]), '|---|--:|--:|--:|--:|', ...rows, '', ...list].join('\n');
}

export function writeResults(jobs, records) {
  const [before, , after] = readFileSync(resultsPage, 'utf8').split(/<!-- \/?results -->/);
  if (after === undefined) throw new Error(`${resultsPage} lacks the markers of its results`);
  writeFileSync(resultsPage, `${before}<!-- results -->\n${formatResults(jobs, records)}\n<!-- /results -->${after}`);
}
