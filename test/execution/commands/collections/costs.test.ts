import { describe, expect, it, vi } from 'vitest';
import { Budget } from '../../../../src/execution/budget/budget.js';
import { Pages } from '../../../../src/execution/commands/collections/pages.js';
import { runRequest, shortBudget } from '../../../../src/execution/executor/run-request.js';
import { keyspaceOver } from '../../../support/keyspace.js';
import { stillClock } from '../../../support/still-clock.js';
import { countCosts } from './costs.js';
import { check } from './tree-checker.js';

describe('the cost of collections', () => {
  countCosts(1_000, 2);

  function add(count: number, budget: Budget): string {
    const program = ['SADD', 'key', ...Array.from({ length: count }, (_, i) => String((i * 7_919) % count))];
    return runRequest({ program, permissions: 'all' }, keyspaceOver(), budget).kind;
  }

  it('building a set with one command costs about linear work', () => {
    const [small, large] = [new Budget(Number.POSITIVE_INFINITY), new Budget(Number.POSITIVE_INFINITY)];
    expect([add(3_000, small), add(30_000, large)]).toEqual(['done', 'done']);
    expect(large.steps / small.steps).toBeLessThan(15);
  });

  it.each([
    ['LREM key 1 absent', 0, 0.3],
    ['LPOS key 0 RANK -1', 0, 0.3],
    ['ZREMRANGEBYRANK key 5 -6', 19_990, 12],
    ['ZREMRANGEBYLEX key (0 +', 19_999, 12],
    ['ZREMRANGEBYSCORE key 100 (1100', 1_000, 3],
  ])('%s costs a few steps for each of 20,000 elements', (line, reply, stepsEach) => {
    const keyspace = keyspaceOver();
    const run = (program: string[], budget = new Budget(Number.POSITIVE_INFINITY)) =>
      runRequest({ program, permissions: 'all' }, keyspace, budget);
    const ids = Array.from({ length: 20_000 }, (_, i) => String(i));
    run(
      line[0] === 'L'
        ? ['RPUSH', 'key', ...ids]
        : ['ZADD', 'key', ...ids.flatMap((id, i) => [id, ids[(i * 7_919) % 20_000]!])],
    );
    // A command pays a quarter of its steps.
    const budget = new Budget((stepsEach * 20_000) / 4);
    expect(run(line.split(' '), budget)).toMatchObject({ reply });
    const { main, side } = check(keyspace.get('key')!.value, keyspace);
    expect(main.length).toBe(20_000 - reply);
    if (line[0] === 'Z') expect(side.map(({ key, value }) => value + key).sort()).toEqual(main.map(({ key }) => key));
  });

  const additions: readonly (readonly [string, (member: string, i: number) => string[]])[] = [
    ['RPUSH key', (member) => [member]],
    ['LPUSH key', (member) => [member]],
    ['SADD key', (member) => [member]],
    ['HSET key', (member, i) => [member, i % 97 === 0 ? member.repeat(40) : `${i}`]],
    ['ZADD key CH', (member, i) => [`${i % 50}`, member]],
    ['ZADD key GT', (member, i) => [`${i % 47}`, member]],
    ['ZADD key NX', (member, i) => [`${i}`, member]],
  ];

  it.each(
    additions,
  )('%s of many elements gives the same result as one command per element, with far fewer page edits', (line, wordsOf) => {
    // Some members are large, and the last ones come twice.
    const numbers = Array.from({ length: 4_100 }, (_, i) => (i * 7_919) % (i < 4_050 ? 4_000 : 20));
    const elements = numbers.map((n, i) => wordsOf(`member${n}`.padEnd(n % 101 === 0 ? 300 : 0), i));
    const [bulk, single] = [1_500, 1].map((count) => {
      const keyspace = keyspaceOver();
      const write = vi.spyOn(Pages.prototype, 'write');
      let reply = 0;
      for (let at = 0; at < elements.length; at += count) {
        const program = [...line.split(' '), ...elements.slice(at, at + count).flat()];
        const outcome = runRequest({ program, permissions: 'all' }, keyspace, new Budget(Number.POSITIVE_INFINITY));
        if (outcome.kind === 'done') reply = Number(outcome.reply) + (line.includes('PUSH') ? 0 : reply);
      }
      const writes = write.mock.calls.length;
      write.mockRestore();
      const { main, side } = check(keyspace.get('key')!.value, keyspace);
      return { writes, result: { reply, main, side } };
    });
    expect(bulk!.result).toEqual(single!.result);
    expect(bulk!.writes).toBeLessThan(single!.writes / 5);
  });

  it('a large command moves to a worker thread by its step count, even if the clock stands still', () => {
    expect([add(3_000, shortBudget(stillClock)), add(50_000, shortBudget(stillClock))]).toEqual(['done', 'overrun']);
  });
});
