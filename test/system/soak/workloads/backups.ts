/** Backups under load. A fault may prevent one, but one that was saved must verify. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { runProgram } from '../../../support/cluster.js';
import { timeoutMs, type Workload } from '../task.js';

const backup = (...args: string[]) => runProgram(['backup', ...args], { deadlineMs: timeoutMs });

export const start: Workload = async (task) => {
  task.every(30_000, async (n) => {
    const file = join(task.scene.cluster.directory, `${n}.backup`);
    const saved = await backup('save', file, '--at', task.scene.addresses);
    if (saved.code !== 0) throw new Error(`not saved: ${saved.stderr.trim()}`);
    const verified = await backup('verify', file);
    task.expect('each verifies', verified.code === 0, verified);
    if (verified.code === 0) rmSync(file);
  });
  return {};
};
