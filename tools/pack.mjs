/**
 * Packs the working tree, whether or not it has passed any test.
 *
 *     npm run tarball                      the tarball, in the current directory
 *     node tools/pack.mjs --release DIR    a stage of `npm run release`: the tarball, the chart and SHA256SUMS
 *
 * `--release` needs Helm, and fails unless the README's first programs run against the tarball. `--image` and
 * `--repository` are those of `npm run release`.
 */
import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { npmCommand } from '../scripts/packages.mjs';

const read = (path) => readFileSync(path, 'utf8');

function run(program, args, options = {}) {
  try {
    return execFileSync(program, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'], ...options });
  } catch (error) {
    if (error.code === 'ENOENT') throw new Error(`${program} is not on the PATH; install it`);
    throw new Error(`${program} ${args.join(' ')} has failed (${error.code ?? error.signal ?? error.status})`);
  }
}

/**
 * Packs a copy whose manifest has no scripts. They need the files of a clone, and npm warns at each installation of a
 * tarball with `prepare`, although it never runs it. Returns the tarball's name.
 */
function pack(copy, destination, repository) {
  const [{ files }] = Object.values(JSON.parse(run(...npmCommand(['pack', '--dry-run', '--json']))));
  for (const { path } of files) cpSync(path, join(copy, path));
  const manifest = { ...JSON.parse(read('package.json')), scripts: undefined };
  if (repository) manifest.repository = { type: 'git', url: `git+${repository}.git` };
  writeFileSync(join(copy, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  return run(...npmCommand(['pack', '--loglevel', 'warn', '--pack-destination', destination]), { cwd: copy }).trim();
}

/** Packs a copy of the chart, whose default image is `image` with the version as its tag. Returns the file's path. */
function packChart(temporary, version, image) {
  const copy = join(temporary, 'chart');
  cpSync('deploy/helm', copy, { recursive: true });
  if (image !== undefined) {
    if (!/^[a-z0-9][a-z0-9.:-]*(\/[a-z0-9][a-z0-9._-]*)+$/.test(image))
      throw new Error(`--image takes HOST/NAMESPACE/NAME in lower case and without a tag, not '${image}'`);
    const values = join(copy, 'values.yaml');
    writeFileSync(values, read(values).replace(/^#.*\nimage: ''$/m, `image: ${image}:${version}`));
    // Rendering fails if the chart still has no image.
    run('helm', ['template', copy]);
  }
  run('helm', ['package', copy, '--destination', temporary]);
  return join(temporary, `distributed-${version}.tgz`);
}

async function addressOf(node) {
  for await (const line of createInterface(node.stdout)) {
    const address = /ready on (\S+)/.exec(line)?.[1];
    if (address) return address;
  }
  throw new Error('the installed node did not start');
}

/** Runs the README's first two programs in an empty project, with a node on a free port in place of `npm start`. */
async function tryTarball(tarball, cwd) {
  const { dependencies, devDependencies } = JSON.parse(read('test/redis/package.json'));
  const { ioredis } = { ...dependencies, ...devDependencies };
  writeFileSync(join(cwd, 'package.json'), '{}');
  // Turn npm's warning about install scripts into an error.
  const env = { ...process.env, npm_config_strict_allow_scripts: 'true' };
  run(...npmCommand(['install', '--no-audit', '--no-fund', tarball, `ioredis@${ioredis}`]), { cwd, env });
  const readme = read(join(cwd, 'node_modules/distributed/README.md'));
  const [hello, test] = [...readme.matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code]) => code);
  const options = { cwd, timeout: 120_000 };
  const expectOutput = (file, code, expected) => {
    writeFileSync(join(cwd, file), code);
    const printed = run(process.execPath, [file], options).trim();
    if (printed !== expected) throw new Error(`the README's ${file} prints '${printed}', not '${expected}'`);
  };
  const args = ['--id', '1', '--port', '0', '--log-level', 'error'];
  const node = spawn('node_modules/.bin/distributed', args, { ...options, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(node, 'exit');
  try {
    expectOutput('hello.mjs', hello.replaceAll('127.0.0.1:8080', await addressOf(node)), '2');
  } finally {
    node.kill();
    await ended;
  }
  expectOutput('test.mjs', test.replace('await redis.quit', "console.log(await redis.exists('session')); $&"), '0');
}

async function packRelease(files, { image, repository }, temporary) {
  const { version } = JSON.parse(read('package.json'));
  const project = join(temporary, 'project');
  for (const directory of [files, project]) mkdirSync(directory, { recursive: true });
  // Rename the chart, because Helm gives it the same file name as the npm tarball.
  cpSync(packChart(temporary, version, image), join(files, `distributed-chart-${version}.tgz`));
  await tryTarball(join(files, pack(join(temporary, 'package'), files, repository)), project);
  const sumOf = (name) =>
    createHash('sha256')
      .update(readFileSync(join(files, name)))
      .digest('hex');
  writeFileSync(
    join(files, 'SHA256SUMS'),
    readdirSync(files)
      .filter((name) => name.endsWith('.tgz'))
      .map((name) => `${sumOf(name)}  ${name}\n`)
      .join(''),
  );
}

const temporary = mkdtempSync(join(tmpdir(), 'distributed-pack-'));
try {
  const text = { type: 'string' };
  const { values } = parseArgs({ options: { release: text, image: text, repository: text } });
  if (values.release) await packRelease(resolve(values.release), values, temporary);
  else console.log(pack(temporary, process.cwd(), values.repository));
} catch (error) {
  console.error(`pack: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(temporary, { recursive: true, force: true });
}
