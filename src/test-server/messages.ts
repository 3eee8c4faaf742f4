/** What a test and the thread of its servers tell each other. */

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
  /** The file of tests that has started the servers is over. */
  | 'abandoned';

export type FromThread =
  /** `addresses`: of the node that was killed or frozen, and otherwise of all; for `rest-urls`, their URLs. */
  | { readonly type: 'done'; readonly call: number; readonly addresses: readonly string[] }
  | { readonly type: 'failed'; readonly call: number; readonly reason: string }
  /** The thread has had no server for a while, or only abandoned ones. */
  | { readonly type: 'idle' };
