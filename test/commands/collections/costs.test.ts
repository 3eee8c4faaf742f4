import { describe, expect, it } from 'vitest';
import { runRequest, shortBudget } from '../../../src/executor/run-request.js';
import { Budget } from '../../../src/lua/budget.js';
import { keyspaceOver } from '../../support/keyspace.js';
import { countCosts } from './costs.js';

describe('the cost of collections', () => {
  countCosts(1_000, 2);

  function add(count: number, budget: Budget): string {
    const program = ['SADD', 'key', ...Array.from({ length: count }, (_, i) => String((i * 7_919) % count))];
    return runRequest({ program, permissions: 'all' }, keyspaceOver(), budget).kind;
  }

  it('is about linear for a set that one command builds', () => {
    const [small, large] = [new Budget(Number.POSITIVE_INFINITY), new Budget(Number.POSITIVE_INFINITY)];
    expect([add(3_000, small), add(30_000, large)]).toEqual(['done', 'done']);
    expect(large.steps / small.steps).toBeLessThan(15);
  });

  it('sends a large command to a thread by its steps, before the clock does', () => {
    const stillClock = () => 0;
    expect([add(3_000, shortBudget(stillClock)), add(50_000, shortBudget(stillClock))]).toEqual(['done', 'overrun']);
  });
});
