/** `npm run release`: checks one commit, and packs it if it passes. It starts before the install. */
import { execFileSync } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { lastRecord, runCheck } from './ci/lanes.mjs';
import { summarize } from './ci/runner.mjs';
import { releaseCheck } from './ci/stages.mjs';
import { summaryOf } from './ci/summary.mjs';

const output = 'release';
const directory = '.ci/logs/release';

const usage = `npm run release -- [flags]

Checks the committed tree, which must also pass .ci/run. If every stage passes, ${output}/ gets the tarball, the chart,
SHA256SUMS and NOTES.md. It publishes nothing. It needs Debian, root and the Git history. The output of each stage is
in ${directory}/.

  --bail            stop at the first stage that fails, instead of running all
  --resume          go on after an interruption, at the same commit and with the same seed
  --only STAGE...   run only these stages, and pack nothing
  --seed N          the first seed, to repeat an earlier run (default: a random one)
  --tag v1.2.3      refuse a version other than that of this tag
  --image NAME      HOST/NAMESPACE/NAME, the chart's default image
  --repository URL  for the package's manifest, where npm's trusted publishing requires it`;

/** These variables change the sizes, seeds or programs of tests, so a run with one would not be the whole check. */
const testOptions = [
  /^(SOAK|LOG_CRASH|LOG_FLIP|FUZZ|DIFFERENTIAL|ORDER|READER|STEPS|RDB)_/,
  /(^|_)(SEEDS?|MIB)$/,
  /^(TEST_SIZE|CASES|DISASTERS|FULL_SIZE|FOLLOW_REDIS|GOLDEN)$/,
];

const read = (path) => readFileSync(path, 'utf8');
const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).trimEnd();
const tell = (text) => console.error(`release: ${text}`);

function checkedCommit() {
  const changed = git('status', '--porcelain');
  if (changed !== '') throw new Error(`the tree has changes; commit or remove them:\n${changed}`);
  return git('rev-parse', 'HEAD');
}

function checkedVersion(tag) {
  const { version } = JSON.parse(read('package.json'));
  const others = [
    ['package-lock.json', /"version": "(.*)"/],
    ['src/shared/protocol/release.ts', /RELEASE = '(.*)'/],
    ['deploy/helm/Chart.yaml', /^version: (\S+)/m],
    ['deploy/helm/Chart.yaml', /^appVersion: (\S+)/m],
    ['CHANGELOG.md', /^## (\S+)/m],
  ].map(([path, pattern]) => [path, pattern.exec(read(path))?.[1] ?? 'none']);
  if (tag !== undefined) others.push(['the tag', tag.replace(/^v/, '')]);
  const wrong = others.filter(([, found]) => found !== version).map(([where, found]) => `${where} has ${found}`);
  if (wrong.length > 0) throw new Error(`package.json has ${version}, but ${wrong.join(', and ')}; make them equal`);
  return version;
}

/** The newest section of the changelog. Its relative links would lead nowhere on the page of a release. */
function notes() {
  const [, section] = read('CHANGELOG.md').split(/^## .*$/m);
  return `${section.replace(/\[([^\]]+)\]\((?!https:)[^)]*\)/g, '$1').trim()}\n`;
}

/** The steps with only these stages, and the setup. */
function restricted(steps, names) {
  const all = steps.flat(2).map(({ name }) => name);
  if (names.length === 0 || names.some((name) => !all.includes(name)))
    throw new Error(`--only takes some of these stages: ${all.join(' ')}`);
  return steps.map((lanes) => lanes.map((lane) => lane.filter(({ name, isSetup }) => isSetup || names.includes(name))));
}

async function release({ tag, image, repository, bail, resume, only, seed: chosenSeed }, names) {
  if (names.length > 0 && !only) throw new Error(`'${names[0]}' is no flag; a stage must follow --only`);
  const seed = chosenSeed ?? (resume ? lastRecord(directory).subject.seed : `${randomInt(10 ** 6, 2 ** 30)}`);
  if (!/^\d{1,10}$/.test(seed)) throw new Error(`--seed takes a whole number of up to ten digits, not '${seed}'`);
  const commit = checkedCommit();
  const version = checkedVersion(tag);
  for (const variable of Object.keys(process.env))
    if (testOptions.some((pattern) => pattern.test(variable))) delete process.env[variable];
  const files = resolve(directory, 'packed');
  const all = releaseCheck({ seed, files, image, repository });
  const steps = only ? restricted(all, names) : all;
  if (!only) rmSync(output, { recursive: true, force: true });
  tell(`checking ${version} at ${commit} on Node.js ${process.versions.node}, with --seed ${seed}`);
  const outcome = await runCheck(steps, { directory, subject: { commit, seed, image, repository }, resume, bail });
  if (summarize(outcome) !== 0) throw new Error(`the check has failed, so nothing is packed; see ${directory}/`);
  if (only) return;
  const summary = summaryOf(outcome, { commit, seed });
  console.log(`\n${summary}`);
  if (checkedCommit() !== commit) throw new Error('another commit was checked out during the check; run it again');
  writeFileSync(join(files, 'NOTES.md'), `${notes()}\n${summary}`);
  cpSync(files, output, { recursive: true });
  tell(`${output}/ has ${readdirSync(output).join(', ')}; nothing is published`);
}

try {
  const text = { type: 'string' };
  const flag = { type: 'boolean' };
  const options = {
    tag: text,
    image: text,
    repository: text,
    seed: text,
    bail: flag,
    resume: flag,
    only: flag,
    help: flag,
  };
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  if (values.help) console.log(usage);
  else await release(values, positionals);
} catch (error) {
  tell(error.message);
  process.exitCode = 1;
}
