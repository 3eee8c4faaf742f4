/** `node tools/ci/seeds.mjs SET [FIRST_SEED] --json FILE`: the stages that run a set of seed-sets.mjs. */
import { writeFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { simulate } from '../simulate.mjs';
import { seedSets } from './seed-sets.mjs';

async function* simulateAndPrint(seeds, options) {
  for await (const result of simulate(seeds, options)) {
    console.log(
      ['seed', result.seed, ...options.flags, result.checker ? `FAILED: ${result.message}` : 'passed'].join(' '),
    );
    yield result;
  }
}

const { values, positionals } = parseArgs({ options: { json: { type: 'string' } }, allowPositionals: true });
const { reports, failures } = await seedSets[positionals[0]](simulateAndPrint, Number(positionals[1]));
const hours = reports.reduce((sum, { simulatedMs }) => sum + simulatedMs, 0) / 3_600_000;
writeFileSync(values.json, JSON.stringify({ seeds: reports.length, hours, failures }));
process.exitCode = failures.length === 0 ? 0 : 1;
