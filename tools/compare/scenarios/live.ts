/** How soon a live page shows a write. The reader and the writer are two clients in this process. */
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../../src/bench/statistics.js';
import { connect, defineTable, unchecked } from '../../../src/client/client.js';
import { spreadText } from '../text.js';
import { measureAlternately, type Scenario, warmUp } from './scenario.js';

const queries = 1_000;
const pageSize = 20;
const writesPerSecond = 200;

const Tasks = defineTable('tasks', {
  schema: unchecked<{ id: string; user: number; number: number; note: string }>(),
  indexes: { byUser: ['user', 'number'] },
});

export const live: Scenario = {
  name: 'live',
  title: `${queries.toLocaleString('en')} live queries, ${writesPerSecond} writes a second`,
  programs: [],
  async measure(fleet, { rounds, seconds }) {
    const [address] = (await fleet.get('three')).service.targets;
    const reader = connect(address!);
    const writer = connect(address!, { timeoutMs: 60_000 });
    const onShown = new Map<number, () => void>();
    let count = 0;
    const insert = (number: number) =>
      writer.table(Tasks).insert({ id: `${number}`, user: number % queries, number, note: 'x'.repeat(100) });
    const follow = async (user: number) => {
      for await (const { items } of reader
        .table(Tasks)
        .live('byUser', { where: { user }, reverse: true, limit: pageSize }))
        for (const { number } of items) onShown.get(number)?.();
    };
    const timeWrite = async () => {
      const number = count++;
      const startMs = performance.now();
      const elapsed = () => performance.now() - startMs;
      const shown = new Promise<void>((resolve) => onShown.set(number, resolve));
      return Promise.all([insert(number).then(elapsed), shown.then(elapsed)]).finally(() => onShown.delete(number));
    };
    const measureRound = async () => {
      const write = (_: unknown, n: number) => sleep((1_000 * n) / writesPerSecond).then(timeWrite);
      const times = await Promise.all(Array.from({ length: writesPerSecond * seconds }, write));
      return { acknowledged: median(times.map(([ms]) => ms)), shown: median(times.map(([, ms]) => ms)) };
    };
    const measureAll = async () => {
      // This also fills the pages.
      await warmUp(Array(5).fill(timeWrite));
      return (await measureAlternately([{ title: 'live' }], rounds, measureRound))[0]!;
    };
    const close = () => Promise.all([reader.close(), writer.close()]);
    const [medians] = await Promise.all([
      measureAll().finally(close),
      ...Array.from({ length: queries }, (_, n) => follow(n)),
    ]);
    const rows = (['acknowledged', 'shown'] as const).map((name) => [
      name,
      `${medians[name].toFixed(1)} ms${spreadText(medians.spread[name])}`,
    ]);
    return [[['from an insert until it is', 'median'], ...rows]];
  },
};
