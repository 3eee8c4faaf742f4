/**
 * A graceful stop. The node hands over the leadership, accepts no new work, and finishes the rest within `graceMs`, or
 * answers it without an outcome.
 */

import { type HandoverHost, handOver } from '../replica/health/handover.js';
import type { Readiness } from '../replica/health/readiness.js';
import { graceMs } from '../replica/options.js';
import type { Connections } from './clients/connections.js';

/** How long a stopping leader waits for another node to lead. */
const handOverMs = 1_000;
/** How long a stopping node waits for the executor to answer what it has given up. */
const lastRepliesMs = 50;

interface Stoppable {
  stop(): void;
}

interface StoppingHost extends HandoverHost {
  readonly readiness: Pick<Readiness, 'end'>;
  readonly connections: Pick<Connections, 'stop' | 'flush' | 'end' | 'destroy' | 'size'>;
  readonly dispatcher: { readonly isIdle: boolean };
  readonly optimistic: Stoppable;
  readonly waiters: Stoppable;
  readonly outbox: Stoppable;
  readonly reads: Stoppable;
  readonly forwarder: Stoppable;
  readonly reading: Stoppable;
}

/** The replica's loop. */
interface Loop {
  readonly isStopped: boolean;
  /** No client waits for an answer. */
  readonly isIdle: boolean;
  halt(): void;
}

export async function stopGracefully(host: StoppingHost, loop: Loop): Promise<void> {
  if (loop.isStopped) return;
  const { raft, connections, dispatcher } = host;
  host.readiness.end('this node is stopping');
  if (raft?.role === 'leader' && raft.chooseSuccessor() !== 0) await handOver(host, 0, handOverMs);
  if (loop.isStopped) return;
  host.optimistic.stop();
  host.waiters.stop();
  connections.stop();
  const deadline = host.now() + graceMs;
  host.wake();
  await until(host, () => loop.isStopped || (loop.isIdle && host.store.aside === 0), deadline);
  host.guard(() => {
    for (const part of [host.outbox, host.reads, host.forwarder, host.reading]) part.stop();
  });
  if (!dispatcher.isIdle) await until(host, () => dispatcher.isIdle, host.now() + lastRepliesMs);
  host.guard(() => {
    connections.flush();
    connections.end();
  });
  loop.halt();
  await until(host, () => connections.size === 0, deadline + graceMs);
  connections.destroy();
}

/** Resolves when the condition holds, or at the deadline. Looks for the first time after the scheduled iteration. */
function until(host: StoppingHost, condition: () => boolean, deadline: number): Promise<void> {
  const { timers } = host.env;
  return new Promise((resolve) => {
    const look = (): void => {
      if (condition() || host.now() >= deadline) resolve();
      else timers.after(5, look);
    };
    timers.defer(() => timers.defer(look));
  });
}
