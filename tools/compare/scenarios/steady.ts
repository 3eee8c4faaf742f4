/** The latency of SET at fixed rates, on servers that have had no other load. */
import { setTimeout as sleep } from 'node:timers/promises';
import { figure } from '../text.js';
import { measureAlternately, type Scenario } from './scenario.js';
import { besideEtcd, latencyText, smallWrites, writeAtRate } from './writers.js';

const clients = 100;
const lowRate = 20;
const highRate = 2_000;
/** A round at the low rate lasts this many times as long, so that it has enough requests for a p99. */
const lowRateFactor = 5;

export const steady: Scenario = {
  name: 'steady',
  title: 'SET at low rates, without a warm-up under load',
  programs: ['etcd'],
  async measure(fleet, { rounds, seconds }) {
    const sides = besideEtcd(fleet);
    const table = [['', ...sides.map(({ title }) => title)]];
    for (const rate of [lowRate, highRate]) {
      const medians = await measureAlternately(sides, rounds, async ({ server }) =>
        writeAtRate((await fleet.get(server)).service.targets, clients, smallWrites(server, 'SET'), rate, (begin) => {
          begin();
          return sleep(1_000 * seconds * (rate === lowRate ? lowRateFactor : 1));
        }),
      );
      table.push([`${figure(rate)} a second`, ...medians.map(latencyText)]);
    }
    return [table];
  },
};
