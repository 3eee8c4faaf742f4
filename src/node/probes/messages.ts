/** The messages between the HTTP listener's thread and the node's thread. Questions are answered in order. */
import type { Metrics } from '../../core/replica/metrics/table.js';

export interface ListenerData {
  readonly host: string;
  readonly port: number;
}

export type Question = 'alive' | 'ready' | 'leader' | 'metrics';

export interface Answer {
  /** Why the probe fails. Undefined if it passes. */
  readonly obstacle?: string | undefined;
  readonly metrics?: Metrics;
}

export type FromListener =
  /** The port is open, unless there is a `refusal`: one line for the user. */
  { readonly type: 'opened'; readonly refusal?: string } | { readonly type: 'question'; readonly question: Question };

export type ToListener =
  | { readonly type: 'starting'; readonly isStarting: boolean }
  | { readonly type: 'answer'; readonly answer: Answer };
