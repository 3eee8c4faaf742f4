/** The messages between an embedded node's thread and its owner. */

import type { MessagePort } from 'node:worker_threads';
import type { LogLevel, NodeOptions } from '../../core/config/options.js';
import type { SharedKernel } from '../../core/kernel/kernel.js';
import type { Metrics } from '../../core/replica/metrics/table.js';
import type { LogEvent } from '../../shared/env/log-event.js';
import type { NodeTls } from '../server/tls.js';

/** Options of a node that can travel to another thread. */
export type PlainOptions = Omit<NodeOptions, 'log' | 'makeStore' | 'observer'>;

/** The `workerData` of the node's thread. */
export interface ThreadOptions extends PlainOptions {
  readonly insecure: boolean;
  readonly tls: NodeTls | undefined;
}

export type ToNode =
  | { readonly type: 'connect'; readonly port: MessagePort }
  | { readonly type: 'slot'; readonly request: number }
  | { readonly type: 'metrics' }
  /** A thread of this process has ended. */
  | { readonly type: 'gone'; readonly thread: number }
  | { readonly type: 'stop' };

export type FromNode =
  | { readonly type: 'ready'; readonly address: string; readonly kernel: SharedKernel | undefined }
  | { readonly type: 'log'; readonly level: LogLevel; readonly text: string; readonly event: LogEvent }
  | { readonly type: 'slot'; readonly request: number; readonly slot: number }
  | { readonly type: 'metrics'; readonly metrics: Metrics }
  /** The node has ended. `reason` is undefined after a requested stop. */
  | { readonly type: 'ended'; readonly reason: string | undefined };
