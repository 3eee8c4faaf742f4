/** The summary of a release check that has passed, in Markdown, for the release notes. */
import { availableParallelism, cpus, totalmem, type } from 'node:os';

const count = (number) => number.toLocaleString('en-US');

function outcomeOf({ tests, seeds, hours, bugs }) {
  if (tests) return `${count(tests)} tests passed`;
  if (seeds) return `${count(seeds)} seeds passed, in ${hours.toFixed(1)} simulated hours`;
  return bugs ? `${bugs.length} caught` : 'passed';
}

export function summaryOf({ results, ms }, { commit, seed }) {
  const hardware = `${availableParallelism()} cores (${cpus()[0]?.model}), ${Math.round(totalmem() / 2 ** 30)} GiB`;
  const date = new Date().toISOString().slice(0, 10);
  return [
    '### Release check',
    '',
    `Commit ${commit} passed on ${date}, in ${Math.round(ms / 60_000)} minutes.`,
    `The machine had ${type()}, ${hardware} and Node.js ${process.versions.node}. The first seed was ${seed}.`,
    '',
    '| stage | minutes | result |',
    '|---|--:|---|',
    ...results.map((result) => `| ${result.name} | ${(result.ms / 60_000).toFixed(1)} | ${outcomeOf(result)} |`),
    '',
  ].join('\n');
}
