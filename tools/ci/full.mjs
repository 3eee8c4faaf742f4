/** The program behind `.ci/full`. It starts before the install, so it imports the jobs only after the build. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { parseArgs } from 'node:util';
import { Records } from './records.mjs';
import { writeResults } from './report.mjs';
import { runJobs, summarize } from './scheduler.mjs';
import { build, clean, fullPackages } from './stages.mjs';

const usage = `.ci/full [SELECTOR ...] [flags]

Runs the jobs that have not passed on the present files. A selector is a path, a shard's number, a job's name, or
simulation, mutants or faults.

  --minutes N          start no job after N minutes
  --release            add the comparison with Redis, Kubernetes, timings and the soak test
  --clean              install and build afresh
  --mutant-seconds N   the time limit for each mutant
  --list               print shard, state and name of each job, and run none
  --report             write the results of all jobs into the manual, and run none

Exit codes: 0 all passed, 1 some failed or are pending, 2 wrong usage.`;

function refuse(message) {
  console.error(`${message}; .ci/full --help lists the arguments`);
  process.exit(2);
}

function parse() {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean' }];
  const options = {
    minutes: text,
    'mutant-seconds': text,
    release: flag,
    clean: flag,
    list: flag,
    report: flag,
    help: flag,
  };
  try {
    const { values, positionals } = parseArgs({ options, allowPositionals: true });
    for (const name of ['minutes', 'mutant-seconds'])
      if (!/^[1-9]\d*$/.test(values[name] ?? '1'))
        refuse(`--${name} must be a whole number above 0, not '${values[name]}'`);
    return { ...values, selectors: positionals };
  } catch (error) {
    refuse(error.message);
  }
}

function prepare({ name, command: [program, ...args] }) {
  if (spawnSync(program, args, { stdio: ['ignore', 2, 2] }).status === 0) return;
  console.error(`no job has run, because the stage '${name}' failed`);
  process.exit(1);
}

function select(jobs, selector) {
  const prefix = `${relative('.', selector)}/`;
  const found = jobs.filter(
    ({ name, paths = [], shard }) =>
      `${shard}` === selector || [name, ...paths].some((path) => `${path}/`.startsWith(prefix)),
  );
  return found.length > 0 ? found : refuse(`no job matches '${selector}'`);
}

function describeEnvironment() {
  const outputOf = (program, ...args) => spawnSync(program, args, { encoding: 'utf8' }).stdout?.trim();
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'));
  const redis = outputOf('redis-server', '--version')?.match(/v=(\S+)/)?.[1];
  return {
    commit: outputOf('git', 'describe', '--always', '--dirty'),
    versions: `Distributed ${version}, Node.js ${process.versions.node}, ${redis ? `Redis ${redis}` : 'no Redis'}`,
  };
}

async function run(jobs, records, minutes = Number.POSITIVE_INFINITY) {
  if (records.due(jobs).some(({ needsPackages }) => needsPackages)) prepare(fullPackages);
  const interrupt = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupt.abort());
  const deadline = performance.now() + minutes * 60_000;
  await runJobs(jobs, { records, signal: interrupt.signal, environment: describeEnvironment(), deadline });
  return summarize(jobs, records);
}

const args = parse();
if (args.help) {
  console.log(usage);
  process.exit(0);
}
if (args.clean) prepare(clean);
prepare(build);
const { allJobs } = await import('./jobs.mjs');
const all = allJobs({ isRelease: args.release || args.report, mutantSeconds: args['mutant-seconds'] });
const jobs = args.selectors.length === 0 ? all : [...new Set(args.selectors.flatMap((one) => select(all, one)))];
const records = new Records('.ci/results.jsonl');
if (args.report) writeResults(all, records);
else if (args.list) console.log(jobs.map((job) => `${job.shard ?? '-'} ${records.status(job)} ${job.name}`).join('\n'));
else process.exitCode = await run(jobs, records, args.minutes);
