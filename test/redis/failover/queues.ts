/** Runs queues.mjs, which adds and processes jobs with one package until the test ends it. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { onTestFinished } from 'vitest';
import type { Cluster } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

/** What queues.mjs prints at its end. */
export interface Report {
  readonly acknowledged: number;
  /** The acknowledged jobs that have not completed. */
  readonly open: readonly { id: string; hasRun: boolean; state: string }[];
  readonly seen: Readonly<Record<string, number>>;
  readonly errors: Readonly<Record<string, number>>;
}

export function startQueues(name: string, { nodes }: Cluster) {
  const args = ['test/redis/failover/queues.mjs', name, ...nodes.map(({ address }) => address)];
  const program = spawn(process.execPath, args, { cwd: root, stdio: ['pipe', 'pipe', 'inherit'] });
  onTestFinished(() => void program.kill('SIGKILL'));
  const lines = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
  const next = async (): Promise<Report> => JSON.parse((await lines.next()).value);
  return {
    /** Resolves when a new job has been added and processed. */
    wentOn() {
      program.stdin.write('\n');
      return next();
    },
    end() {
      program.stdin.end();
      return next();
    },
  };
}
