/** The messages between a test and the thread that runs its servers. */

export interface Settings {
  readonly nodes: number;
  readonly caches: readonly string[];
  readonly rest: boolean;
  readonly memoryLimitBytes: number | undefined;
}

export type Action =
  | { readonly type: 'start'; readonly settings: Settings }
  | { readonly type: 'advance'; readonly ms: number }
  | { readonly type: 'rest-urls' | 'reset' | 'kill' | 'freeze' | 'restart' | 'stop' };

export type ToThread =
  | { readonly call: number; readonly server: number; readonly action: Action }
  /** The test file that started the servers has finished. */
  | 'abandoned';

export type FromThread =
  /** `addresses` has the killed or frozen node, the REST URLs for `rest-urls`, and otherwise all nodes. */
  | { readonly type: 'done'; readonly call: number; readonly addresses: readonly string[] }
  | { readonly type: 'failed'; readonly call: number; readonly reason: string }
  /** The thread has had no server for a while, or only abandoned ones. */
  | { readonly type: 'idle' };
