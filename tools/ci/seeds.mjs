/** `node tools/ci/seeds.mjs SET [FIRST_SEED] [--minutes N] --json FILE`: the stages that run a set of seed-sets.mjs. */
import { writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { simulate } from '../simulate.mjs';
import { seedSets } from './seed-sets.mjs';

const options = {
  json: { type: 'string' },
  minutes: { type: 'string', default: 'Infinity' },
  until: { type: 'string' },
};
const { values, positionals } = parseArgs({ options, allowPositionals: true });
const hasTime = () => performance.now() < values.minutes * 60_000 && !(Date.now() >= Date.parse(values.until));

/** The time limit lets a seed finish, so that it cannot hide one that hangs. */
async function* simulateAndPrint(seeds, { flags }) {
  for await (const result of simulate(hasTime() ? seeds : [], { flags })) {
    const run = ['--seed', result.seed, ...flags].join(' ');
    console.log(
      result.checker ? `FAILED: npm run sim -- ${run}: ${result.checker}: ${result.message}` : `passed: ${run}`,
    );
    yield result;
    if (!hasTime()) return;
  }
}

const { reports, failures, unjudged } = await seedSets[positionals[0]](simulateAndPrint, Number(positionals[1]));
if (reports.length === 0) failures.push('no seed has passed');
if (unjudged?.length > 0) console.log('too few runs to judge the coverage of', unjudged.join(', '));
const hours = reports.reduce((sum, { simulatedMs }) => sum + simulatedMs, 0) / 3_600_000;
writeFileSync(values.json, JSON.stringify({ seeds: reports.length, hours, failures, unjudged }));
process.exitCode = failures.length === 0 ? 0 : 1;
