/**
 * The state of a client, and its events.
 *
 * Calls alone cannot keep the state current: a service that reports itself unready gets no more requests, so it would
 * stay unready. Therefore a heartbeat asks a node whether it knows a leader. It has a connection of its own, so that a
 * long script cannot delay it, and sends STATUS, which every user that can connect may send.
 *
 * Invariants: the heartbeat begins when the application first uses the state or its events, so other idle clients send
 * nothing. It keeps no process alive. `ended` is final.
 */
import { EventEmitter } from 'node:events';
import { DistributedError } from './errors.js';
import { Pipeline, type PipelineHost } from './pipeline.js';
import type { Timer } from './platform.js';

export type DbState = 'connecting' | 'ready' | 'unavailable' | 'ended';

/** Each event is named after the state that the client enters. */
export interface DbEvents {
  /** The client has reached its cluster, for the first time or again. */
  ready: () => void;
  /** The client has reached no node with a leader for some seconds, or is refused. It keeps trying. */
  unavailable: (reason: DistributedError) => void;
  /** The client has ended permanently, with the code `closed` or `cluster-changed`. */
  ended: (reason: DistributedError) => void;
}

const heartbeatMs = 1_000;
/** Delay before the state becomes `unavailable`. Longer than a failover, which must not fail readiness checks. */
const graceMs = 5_000;

export class Health {
  state: DbState = 'connecting';
  readonly events: NodeJS.EventEmitter = new EventEmitter();
  readonly #host: PipelineHost;
  #pipeline: Pipeline | undefined;
  #timer: Timer | undefined;
  /** When the current series of unconfirmed heartbeats began. */
  #unconfirmedSinceMs: number | undefined;

  constructor(host: PipelineHost) {
    this.#host = host;
  }

  /** Starts the heartbeat once. If not connected now, the state returns to `connecting`. */
  observe(isConnected: boolean): void {
    if (this.#pipeline || this.state === 'ended') return;
    if (!isConnected) this.state = 'connecting';
    this.#pipeline = new Pipeline(this.#host);
    void this.#sendHeartbeat(this.#pipeline);
  }

  /** Called when any connection reaches the cluster, which may be before the first heartbeat does. */
  reached(): void {
    if (this.state === 'connecting') this.#enter('ready');
  }

  end(reason: DistributedError): void {
    this.#enter('ended', reason);
    this.#timer?.cancel();
    this.#pipeline?.end(reason);
  }

  async #sendHeartbeat(pipeline: Pipeline): Promise<void> {
    const { platform } = this.#host.members.options;
    this.#unconfirmedSinceMs ??= platform.now();
    const deadlineMs = this.#unconfirmedSinceMs + graceMs;
    try {
      await expectLeader(pipeline, Math.max(deadlineMs - platform.now(), 0) + heartbeatMs);
      this.#unconfirmedSinceMs = undefined;
      this.#enter('ready');
    } catch (error) {
      const reason = error as DistributedError;
      if (reason.code !== 'unreachable' || platform.now() >= deadlineMs) this.#enter('unavailable', reason);
    }
    if (this.state !== 'ended') this.#timer = platform.after(heartbeatMs, () => void this.#sendHeartbeat(pipeline));
  }

  #enter<State extends keyof DbEvents>(state: State, ...args: Parameters<DbEvents[State]>): void {
    if (this.state === state || this.state === 'ended') return;
    this.state = state;
    // Emit asynchronously, so that a listener that throws or calls the client cannot interrupt a state change.
    Promise.resolve()
      .then(() => this.events.emit(state, ...args))
      .catch((error: unknown) =>
        // As with any emitter, a listener's error is an uncaught exception, not an unhandled rejection.
        this.#host.members.options.platform.defer(() => {
          throw error;
        }),
      );
  }
}

async function expectLeader(pipeline: Pipeline, timeoutMs: number): Promise<void> {
  const status = await pipeline.call('read', ['STATUS'], { timeoutMs, isBackground: true });
  if ((status as { leader: number | null }).leader !== null) return;
  pipeline.leave('it knows no leader');
  throw new DistributedError('unreachable', 'no node that answers knows a leader; the cluster may lack a majority');
}
