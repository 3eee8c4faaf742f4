/** Runs a set of seed-sets.mjs in two processes, and goes on after a failed seed. It needs the build. */
import { writeFileSync } from 'node:fs';
import { Argument, Command, InvalidArgumentError } from 'commander';
import { simulate } from '../simulate.mjs';
import { seedSets } from './seed-sets.mjs';

const parsedBy = (parse) => (text) => {
  if (Number.isSafeInteger(parse(text))) return parse(text);
  throw new InvalidArgumentError('A seed is a whole number, and a time an ISO date.');
};

const sets = `
Sets:
  coverage   240 fixed seeds, some twice to check determinism. While a minimum of tools/sim/coverage.ts is missed,
             scenarios that aim at it follow, and then up to 720 seeds
  scenarios  ten seeds of each scenario. If most of them miss one of its counters, the seeds 1 to 10 must reach it
  fresh      100 successive seeds, and more until the time of --until. If they miss half of a minimum rate, 20 fixed
             seeds must reach it`;

const program = new Command('node tools/ci/seeds.mjs')
  .addArgument(new Argument('<set>').choices(Object.keys(seedSets)))
  .argument('[first]', 'the first seed of scenarios and fresh', parsedBy(Number), 1)
  .option('--until <date>', 'the time after which fresh starts no seed beyond its 100', parsedBy(Date.parse))
  .option('--json <file>', 'writes the totals and the failures')
  .addHelpText('after', sets)
  .parse();
const [set, first] = program.processedArgs;
const { until = 0, json } = program.opts();

async function* simulateAndPrint(seeds, { flags }) {
  for await (const result of simulate(seeds, { flags })) {
    const replay = ['npm run sim -- --seed', result.seed, ...flags].join(' ');
    console.log(result.checker ? `FAILED: ${replay}: ${result.checker}: ${result.message}` : `passed: ${replay}`);
    yield result;
  }
}

const { reports, failures } = await seedSets[set](simulateAndPrint, first, () => Date.now() < until);
const hours = reports.reduce((sum, { simulatedMs }) => sum + simulatedMs, 0) / 3_600_000;
if (json) writeFileSync(json, JSON.stringify({ seeds: reports.length, hours, failures }));
console.log(['', ...failures, `${reports.length} passed, ${failures.length} failed`].join('\n'));
process.exitCode = failures.length === 0 ? 0 : 1;
