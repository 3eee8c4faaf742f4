/**
 * The committed record of each suite's last finished run. It decides a release, and the results page is rendered from
 * it. Each attempt of a stage has the hashes of the files that it ran on, the machine, and the version of Node.js.
 */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';

export const suites = ['full', 'search'];
export const recordPath = (suite) => `.ci/records/${suite}.json`;
export const readJson = (path) => (existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : undefined);

export function writeJson(path, value) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(`${path}.new`, `${JSON.stringify(value, null, 2)}\n`);
  renameSync(`${path}.new`, path);
}

const codePaths = ['.', ':!*.md', ':!docs', ':!.ci/records', ':!.ci/results'];
const gitOnCode = (...args) => `${execFileSync('git', [...args, '--', ...codePaths])}`;
const isProduct = (path) => /^(src|assembly|scripts|deploy)\/|^[^/]+\.json$/.test(path);

export const hasUncommittedCode = () => gitOnCode('status', '--porcelain') !== '';

/** Hashes the code that Git does not ignore: `product` is what a release is built from, and `checks` is the rest. */
export function hashCode() {
  const product = createHash('sha256');
  const checks = createHash('sha256');
  for (const path of gitOnCode('ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0').sort()) {
    if (!statSync(path, { throwIfNoEntry: false })?.isFile()) continue;
    const bytes = readFileSync(path);
    (isProduct(path) ? product : checks).update(`${path}\0${bytes.length}\0`).update(bytes);
  }
  return { product: product.digest('hex'), checks: checks.digest('hex') };
}

/** The last attempt of each stage, which decides it. */
export const resultsOf = ({ stages, attempts }) => stages.map((name) => attempts.findLast((one) => one.name === name));

export const hasFailed = (record) => resultsOf(record).some(({ failures }) => failures.length > 0);

/** Why the record of a suite does not allow a release of the committed files; undefined if it does. */
export function objectionTo(suite) {
  const record = readJson(recordPath(suite));
  if (!record) return 'has no record';
  if (hasFailed(record)) return 'has failed';
  const results = resultsOf(record);
  const { product, checks } = hashCode();
  if (results.some((one) => one.product !== product)) return 'has not run since the product changed';
  if (results.some((one) => one.isUncommitted && one.checks !== checks)) return 'has run with uncommitted checks';
  const [, shipped] = /^FROM node:(\d+)/m.exec(readFileSync('deploy/Dockerfile', 'utf8'));
  if (suite === 'search' && results.some(({ node }) => !node.startsWith(`${shipped}.`)))
    return `has not run on Node.js ${shipped}, which the image has`;
}
