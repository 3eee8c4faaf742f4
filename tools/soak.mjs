/** `npm run soak`: runs the tests of whole clusters for any length of time, and in full what other tests sample. */
import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

const usage = `  npm run soak                     all of these: the samples, endurance, and 50 rounds
  npm run soak -- --whole          only what the tests sample
  npm run soak -- --endurance      only ten minutes of full load, and 50 deaths of leaders
  npm run soak -- --rounds 200     only this many rounds of kills; the other tests grow with it
  npm run soak -- --seconds 3600   only the rounds, one pass after another until the time is over
  npm run soak -- --applications 30   only real packages under faults (test/system/soak), for this many minutes

Whole: flips each bit of a log of 64 KiB and of the vote, tries 5,000 states that a crash leaves on a disk, 2 million
malformed lines and frames, 5 million operations on both stores, and as many on the index of keys. Threads read the
kernel's memory for three minutes on each of its builds.

Endurance: there is no election under full load, directories and memory stay small, and writes resume after the death
of a leader.

A pass runs three files of test/system/cluster: durability (no acknowledged write is lost while nodes are killed), bank
(the sum is right in every audit) and linearizable (no client sees anything impossible). Exits with 1 at the first
failure.

Applications: the workloads of test/system/soak/workloads/ run at once on three nodes that are told they have 512 MiB each. The
faults are kills, freezes, rolling restarts, an emptied member and changes of the memory limit; each comes at least
once. At least 99 % of the attempts that begin outside fault windows must succeed. A window lasts from a fault, or the
start, until four seconds after all nodes serve again, and the next fault waits for the required attempts, so that it
cannot excuse a hang. A failed run keeps a directory with the nodes' data and logs, and driver.log with the times of all
faults and errors. With SOAK_SPILL=1, the nodes spill every value.`;

const root = fileURLToPath(new URL('..', import.meta.url));
const lasting = ['test/system/cluster/endurance.load.test.ts'];
const clusters = ['durability', 'bank', 'linearizable'].map((name) => `test/system/cluster/${name}.proc.test.ts`);
const sampled = {
  'test/core/log/flips.long.test.ts': { LOG_FLIP_EVERY: '1' },
  'test/core/log/crash-states.test.ts': { LOG_CRASH_STATES: '5000' },
  'test/shared/protocol/fuzz.long.test.ts': { FUZZ_INPUTS: '2000000' },
  'test/core/store/differential.test.ts': { DIFFERENTIAL_OPS: '5000000' },
  'test/core/kernel/order-run.long.test.ts': { ORDER_OPS: '5000000' },
  'test/core/kernel/reader-threads.long.test.ts': { READER_SECONDS: '180' },
};

function positive(name, text) {
  const value = Number(text);
  if (Number.isFinite(value) && value > 0) return value;
  process.stderr.write(`soak: --${name} must be a number above 0, not ${text}\n`);
  process.exit(2);
}

function options() {
  try {
    const [number, flag] = [{ type: 'string' }, { type: 'boolean' }];
    const options = {
      rounds: number,
      seconds: number,
      applications: number,
      whole: flag,
      endurance: flag,
      help: flag,
    };
    return parseArgs({ options }).values;
  } catch (error) {
    const flags = '--whole, --endurance, --rounds N, --seconds N or --applications MINUTES';
    process.stderr.write(`soak: ${error.message}; it takes ${flags}\n`);
    process.exit(2);
  }
}

/** Runs the files once with these variables. Returns the exit code. */
function pass(variables, files = clusters) {
  const vitest = fileURLToPath(new URL('../node_modules/vitest/vitest.mjs', import.meta.url));
  const args = [vitest, 'run', ...files, '--no-file-parallelism', '--disable-console-intercept'];
  const env = { ...process.env, ...variables };
  const child = spawn(process.execPath, args, { cwd: root, stdio: 'inherit', env });
  return new Promise((resolve) => child.once('exit', (code) => resolve(code ?? 1)));
}

const { rounds, seconds, whole, endurance, applications, help } = options();
if (help) {
  console.log(usage);
  process.exit(0);
}
if (applications !== undefined) {
  const variables = { SOAK_APPLICATION_MINUTES: String(positive('applications', applications)) };
  process.exit(await pass(variables, ['test/system/soak/applications.load.test.ts']));
}
const all = ![rounds, seconds, whole, endurance].some((value) => value !== undefined);
if (all || whole) {
  const code = await pass(Object.assign({}, ...Object.values(sampled)), Object.keys(sampled));
  if (code !== 0 || whole) process.exit(code);
}
if (all || endurance) {
  const code = await pass({ SOAK_LOAD_SECONDS: '600', SOAK_LEADER_DEATHS: '50' }, lasting);
  if (code !== 0 || endurance) process.exit(code);
}
if (seconds === undefined) {
  const count = positive('rounds', rounds ?? '50');
  process.exit(await pass({ SOAK_ROUNDS: String(count), SOAK_FACTOR: String(Math.max(1, Math.round(count / 10))) }));
}
const deadline = performance.now() + positive('seconds', seconds) * 1000;
for (let number = 1; performance.now() < deadline; number++) {
  const left = (deadline - performance.now()) / 1000;
  process.stdout.write(`soak: pass ${number}, ${Math.round(left)} s left\n`);
  const code = await pass({ SOAK_SECONDS: String(Math.max(5, Math.min(60, left / 2))), SOAK_FACTOR: '1' });
  if (code !== 0) process.exit(code);
}
