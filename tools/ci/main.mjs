/** The program behind `.ci/run` and `.ci/full`. It starts before the install, so it uses only Node.js itself. */
import { existsSync } from 'node:fs';
import { Runner } from './runner.mjs';
import { fullSetup, gate, shardCount, shards } from './stages.mjs';

function refuse(message) {
  console.error(message);
  process.exit(2);
}

/** Runs `work` and always prints the summary, even after an error. */
async function summarized(work) {
  const runner = new Runner();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => runner.interrupt(signal));
  await work(runner).catch((error) => runner.failures.push(error.message));
  runner.printSummary();
  process.exitCode = runner.failures.length === 0 ? 0 : 1;
}

function listShards() {
  if (!existsSync('node_modules/vitest')) refuse('.ci/full --list needs Vitest; run `node scripts/prepare.mjs` first');
  for (const { name, files } of shards().flat()) for (const file of files) console.log(`${name} ${file}`);
}

/** Unlike the gate, a full run continues after a failed test stage, because repeating it is expensive. */
async function runShards(chosen) {
  const all = Array.from({ length: shardCount }, (_, i) => `${i + 1}`);
  const unknown = chosen.find((number) => !all.includes(number));
  if (unknown !== undefined)
    refuse(`.ci/full takes shard numbers from 1 to ${shardCount}, or --list, not '${unknown}'`);
  await summarized(async (runner) => {
    if (!(await runner.run(fullSetup))) return;
    const selected = shards().filter((_, i) => chosen.length === 0 || chosen.includes(all[i]));
    for (const stage of selected.flat()) await runner.run([stage]);
  });
}

const [suite, ...args] = process.argv.slice(2);
if (suite === 'gate') {
  if (args.length > 0) refuse('.ci/run takes no arguments; use `npx vitest run FILE` to run some tests');
  await summarized((runner) => runner.run(gate));
} else if (args.join() === '--list') listShards();
else await runShards(args);
