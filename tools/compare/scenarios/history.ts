/** What a history costs a SET, beside etcd, which keeps one too. */
import { runLoadProcesses } from '../../../src/apps/bench/load-process.js';
import { loadOf } from '../measure.js';
import { medianRateText } from '../text.js';
import { administer, measureAlternately, type Scenario } from './scenario.js';

/** The warm-up fills this, so that the figures include trimming. */
const maxBytes = 8 * 1024 ** 2;

export const history: Scenario = {
  name: 'history',
  title: 'History',
  programs: ['etcd'],
  async measure(fleet, { rounds, seconds }) {
    const leader = (await fleet.get('three')).service.targets[0]!;
    await administer(leader, { request: 'history', action: 'add', prefix: btoa('kept:'), maxBytes });
    const candidates = [
      { title: 'without history', server: 'three', prefix: 'plain:' },
      { title: 'with history', server: 'three', prefix: 'kept:' },
      { title: 'etcd, 3 nodes', server: 'etcd', prefix: 'bench:' },
    ] as const;
    const figures = await measureAlternately(candidates, rounds, async ({ server, prefix }) => {
      const { service } = await fleet.get(server);
      async function rateOf(pipeline: number): Promise<number> {
        const load = loadOf(server, service, { command: 'SET', clients: 100, pipeline }, { seconds });
        const { operations, seconds: taken, errors } = await runLoadProcesses({ ...load, prefix }, 1);
        if (errors > 0) throw new Error(`${errors} writes have failed`);
        return operations / taken;
      }
      return { '16 in flight': await rateOf(16), 'one at a time': await rateOf(1) };
    });
    const row = (of: keyof (typeof figures)[0]['spread']) => [of, ...figures.map((one) => medianRateText(one, of))];
    return [[['SET, 100 clients', ...candidates.map(({ title }) => title)], row('one at a time'), row('16 in flight')]];
  },
};
