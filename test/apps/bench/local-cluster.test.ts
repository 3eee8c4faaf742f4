import { expect, it } from 'vitest';
import { leaderFirst } from '../../../src/apps/bench/local-cluster.js';

it('a benchmark with a single client connects to the current leader', () => {
  const targets = [8081, 8082, 8083].map((port) => ({ host: '127.0.0.1', port }));
  const order = [1, 2, 3].map((leader) => leaderFirst(targets, leader).map(({ port }) => port));
  expect(order).toEqual([
    [8081, 8082, 8083],
    [8082, 8083, 8081],
    [8083, 8081, 8082],
  ]);
});
