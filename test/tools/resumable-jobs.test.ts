/** How `.ci/full` chooses, records and reports its jobs. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Inputs } from '../../tools/ci/inputs.mjs';
import { Records } from '../../tools/ci/records.mjs';
import { formatResults } from '../../tools/ci/report.mjs';
import { runJobs, summarize } from '../../tools/ci/scheduler.mjs';
import { temporaryDirectory } from '../support/cluster.js';

function setUp() {
  const log = vi.spyOn(console, 'log').mockImplementation(() => {});
  onTestFinished(() => log.mockRestore());
  const path = join(temporaryDirectory(), 'results.jsonl');
  const events: string[] = [];
  const job = (name: string, fields = {}, outcome = (): unknown => 'passed') => ({
    ...{ name, group: 'all', hash: 'old', options: [], ...fields },
    async *run() {
      events.push(name);
      await setImmediate();
      events.push('.');
      yield { outcome: outcome() };
    },
  });
  /** Returns the exit code and the events: a job's name for its start, and a dot for an end. */
  const run = async (jobs: readonly object[], more = {}) => {
    const records = new Records(path);
    const { signal } = new AbortController();
    await runJobs(jobs, { records, signal, deadline: Infinity, environment: { versions: 'Redis 7' }, ...more });
    return [summarize(jobs, records), events.splice(0).join('')];
  };
  return { path, job, run };
}
const fails = () => 'failed';

describe('a run', () => {
  it('resumes after an interruption, even one in the middle of a record', async () => {
    const { path, job, run } = setUp();
    const interrupt = new AbortController();
    const interrupted = job('b', { isAlone: true }, () => interrupt.abort() ?? 'failed');
    expect(await run([job('a'), interrupted, job('c')], { signal: interrupt.signal })).toEqual([1, 'a.b.']);
    appendFileSync(path, '\n{"job":"b","ha');
    expect(new Records(path).status(interrupted)).toBe('pending');
    const jobs = [job('a'), job('b'), job('c')];
    expect(await run(jobs)).toEqual([0, 'bc..']);
    expect(await run(jobs)).toEqual([0, '']);
  });

  it.each([{ hash: 'new' }, { options: ['SIZE=1'] }])('repeats failed jobs, and then those with %o', async (change) => {
    const { job, run } = setUp();
    expect(await run([job('a'), job('b', {}, fails)])).toEqual([1, 'ab..']);
    expect(await run([job('a', change), job('b')])).toEqual([0, 'ba..']);
  });

  it('starts nothing after its deadline, and fails', async () => {
    const { job, run } = setUp();
    expect(await run([job('a')], { deadline: 0 })).toEqual([1, '']);
  });

  it('starts nothing beside a job that needs the whole machine', async () => {
    const { job, run } = setUp();
    expect(await run([job('a'), job('b', { isAlone: true }), job('c')])).toEqual([0, 'a.b.c.']);
  });

  it('starts a job only after those that it needs have passed', async () => {
    const { job, run } = setUp();
    const last = job('b', { needs: [job('a')] });
    expect(await run([last, job('a', {}, () => JSON.parse(''))])).toEqual([1, 'a.']);
    expect(await run([last, job('a')])).toEqual([0, 'a.b.']);
  });
});

it('the results show failed, flaky, outdated and pending jobs, versions and options', async () => {
  const { path, job, run } = setUp();
  await run([job('a', {}, fails), job('b', {}, fails), job('c')]);
  await run([job('a', { options: ['SIZE=1'] })]);
  const text = formatResults([job('a'), job('b'), job('c', { hash: 'new' }), job('d'), job('e')], new Records(path));
  for (const part of ['| all | 1 | 1 | 1 | 2 |', 'Failed: b', 'failed 1 of 2 runs: a', 'Redis 7', '`SIZE=1`'])
    expect(text).toContain(part);
});

describe('the inputs of jobs', () => {
  const tree = Object.entries({
    'test/plain.test.ts': '',
    'test/tools/bugs.test.ts': '',
    'test/guide.test.ts': "import './helper.js';",
    'test/helper.ts': "read('docs/a.md', process.env.SIZE, process.env.TOKEN);",
    'tools/sim/main.ts': "import '../../src/raft.js';",
    'tools/mutants.json': '',
    'src/raft.ts': '',
  });
  const hashes = (inputs: Inputs): Record<string, string> => ({
    plain: inputs.ofTest('test/plain.test.ts'),
    guide: inputs.ofTest('test/guide.test.ts'),
    bugs: inputs.ofTest('test/tools/bugs.test.ts'),
    seeds: inputs.ofSimulation('tools/simulate.mjs'),
  });

  it.each([
    ['src/raft.ts', ['plain', 'guide', 'bugs', 'seeds']],
    ['assembly/a.ts', ['plain', 'guide', 'bugs', 'seeds']],
    ['src/cli.ts', ['plain', 'guide', 'bugs']],
    ['test/plain.test.ts', ['plain']],
    ['docs/a.md', ['guide']],
    ['docs/how-it-is-tested.md', []],
    ['tools/mutants.json', []],
    ['tools/faults.json', ['bugs']],
  ])('a change of %s outdates %j', (path, outdated) => {
    const before = hashes(new Inputs(new Map(tree)));
    const after = hashes(new Inputs(new Map([...tree, [path, '"seed": 7,']])));
    expect(Object.keys(before).filter((name) => before[name] !== after[name])).toEqual(outdated);
  });

  it('include the variables that a test reads, except secrets', () => {
    const env = { SIZE: '5', TOKEN: 'secret', OTHER: '1' };
    expect(new Inputs(new Map(tree)).optionsOf('test/guide.test.ts', env)).toEqual(['SIZE=5']);
  });
});
