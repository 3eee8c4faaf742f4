/** What the thread of the HTTP listener and that of the node tell each other. Questions are answered in order. */
import type { Metrics } from '../replica/metrics/table.js';

export interface ListenerData {
  readonly host: string;
  readonly port: number;
}

export type Question = 'alive' | 'ready' | 'leader' | 'metrics';

export interface Answer {
  /** Why the answer is no. */
  readonly obstacle?: string | undefined;
  readonly metrics?: Metrics;
}

export type FromListener =
  /** The port is open, unless there is a `refusal`: one line for the user. */
  { readonly type: 'opened'; readonly refusal?: string } | { readonly type: 'question'; readonly question: Question };

export type ToListener =
  | { readonly type: 'starting'; readonly isStarting: boolean }
  | { readonly type: 'answer'; readonly answer: Answer };
