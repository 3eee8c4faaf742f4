/**
 * A graceful stop. The node hands over the leadership, accepts no new work, and finishes pending requests within
 * `shutdownGraceMs`. Any that remain get an error.
 */

import { shutdownGraceMs } from '../../core/config/options.js';
import { handOver } from '../../core/replica/health/handover.js';
import type { Replica } from '../../core/replica/replica.js';
import type { Executor } from '../../execution/executor/executor.js';
import type { Connections } from './clients/connections.js';

interface Dependencies {
  readonly connections: Connections;
  readonly etcd: { stop(): void } | undefined;
  readonly executor: Executor;
  readonly replica: Replica;
}

/** How long a stopping leader waits for another node to lead. */
const handOverTimeoutMs = 1_000;
/** How long a stopping node waits for the executor to send the errors for abandoned requests. */
const lastRepliesTimeoutMs = 50;
const logTimeCommitTimeoutMs = 250;

export async function stopGracefully({ replica, executor, connections, etcd }: Dependencies): Promise<void> {
  if (replica.isStopped) return;
  const { raft } = replica;
  const { dispatcher } = executor;
  replica.readiness.end('this node is stopping');
  etcd?.stop();
  if (raft?.role === 'leader' && raft.chooseSuccessor() !== 0) await handOver(replica, 0, handOverTimeoutMs);
  if (replica.isStopped) return;
  executor.interrupt();
  connections.stop();
  const deadline = replica.now() + shutdownGraceMs;
  replica.wake();
  await commitLogTime(replica);
  await until(
    replica,
    () => replica.isStopped || (replica.isIdle && replica.store.deferredConnections === 0),
    deadline,
  );
  replica.guard(() => {
    for (const part of [replica.outbox, replica.reads, executor.forwarder, executor.reading]) part.stop();
  });
  if (!dispatcher.isIdle) await until(replica, () => dispatcher.isIdle, replica.now() + lastRepliesTimeoutMs);
  replica.guard(() => {
    connections.flush();
    connections.end();
  });
  replica.halt();
  await until(replica, () => connections.size === 0, deadline + shutdownGraceMs);
  connections.destroy();
}

/** If this node still leads, commits the current log time, so that a restart does not extend TTLs. */
async function commitLogTime(replica: Replica): Promise<void> {
  let index = 0;
  replica.guard(() => {
    index = replica.passingTime.record() ?? 0;
  });
  if (index > 0) await until(replica, () => replica.raft!.commit >= index, replica.now() + logTimeCommitTimeoutMs);
}

/** Resolves when the condition holds, or at the deadline. The first check follows the scheduled loop iteration. */
function until(replica: Replica, condition: () => boolean, deadline: number): Promise<void> {
  const { timers } = replica.env;
  return new Promise((resolve) => {
    const poll = (): void => {
      if (condition() || replica.now() >= deadline) resolve();
      else timers.after(5, poll);
    };
    timers.defer(() => timers.defer(poll));
  });
}
