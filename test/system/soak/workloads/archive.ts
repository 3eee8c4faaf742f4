/** One `backup follow` runs through all faults. Its archive must restore a counter as it was at given moments. */
import { join } from 'node:path';
import { openStorage } from '../../../../src/apps/archive/storage.js';
import { connect } from '../../../../src/client/client.js';
import { listObjects } from '../../../apps/archive/list-objects.js';
import { Program, runProgram } from '../../../support/cluster.js';
import { timeoutMs, type Workload } from '../task.js';

const key = 'archive:counter';

export const start: Workload = async (task) => {
  const { addresses, cluster } = task.scene;
  const archive = join(cluster.directory, 'archive');
  const follower = new Program(['backup', 'follow', archive, '--at', addresses, '--interval', '2s']);
  const reaches = (dateMs: number) =>
    task.eventually('the archive catches up', async () => {
      const objects = await openStorage(archive)
        .then(listObjects)
        .catch(() => []);
      return objects.some((object) => object.kind === 'segment' && object.dateMs > dateMs);
    });
  await reaches(0);
  const db = connect(addresses);
  const moments: { readonly value: string; readonly dateMs: number }[] = [];
  task.every(1_000, async (n) => {
    await db.set(key, String(n));
    // The next write comes much later than this.
    moments.push({ value: String(n), dateMs: Date.now() });
  });
  const check = async (): Promise<void> => {
    await reaches(Date.now());
    task.expect('the follower keeps running', follower.exit === undefined, follower.stderr);
    for (const { value, dateMs } of [moments[0]!, moments[moments.length >> 1]!, moments.at(-1)!]) {
      const args = ['export', key, '--from', archive, '--until', new Date(dateMs).toISOString()];
      const exported = await runProgram(args, { deadlineMs: timeoutMs });
      task.expect('each moment is restored', exported.stdout.includes(`"value":"${value}"`), { value, exported });
    }
  };
  const stop = (): Promise<void> => {
    follower.signal('SIGKILL');
    return db.close();
  };
  return { check, stop };
};
