/** What the parts that handle client connections need from the node. Each adds the other parts that it uses. */

import type { NodeOptions } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Client, Submitted } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import type { Env, Socket } from '../../../shared/env/env.js';
import type { DenialLog } from '../users/denial-log.js';
import type { Journal } from '../users/journal.js';

export interface ConnectionHost {
  readonly denials: DenialLog;
  readonly env: Env;
  readonly executor: Executor;
  readonly journal: Journal;
  readonly options: NodeOptions;
  readonly pubsub: { forget(client: Client): Promise<void> };
  readonly replica: ReplicaApi;
  readonly tracking: {
    invalidateAll(only?: Client): void;
    replied(client: Client, isLast: boolean): void;
    hasRead(client: Client, keys: readonly string[]): void;
    flushed(): void;
  };
  answerClient(line: string, socket: Socket, answer: (line: string) => void, release: () => boolean): void;
  controlReply(code: number, client: Client, shared: { status: string | undefined }): { reply: string; quit: boolean };
  execute(client: Client, requests: readonly Submitted[]): Promise<string>;
  forget(client: Client): void;
  redisReply(client: Client, args: readonly string[]): string | Promise<string>;
}
