/**
 * The sources of scripts, by their digests.
 *
 * Scripts that clients load, or run by their digests, are replicated (kept.ts). A node that does not know a digest
 * first waits until it has applied what the leader had committed, so NOSCRIPT means that no node has kept it. Each node
 * also caches the scripts that it received through EVAL. A batch carries the source of such a script.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { sha1 } from '../../../shared/env/sha1.js';
import { Failure } from '../../commands/replies/reply.js';
import { compileError, overrun } from '../../commands/scripts/run.js';
import type { InternalErrors } from '../internal-errors.js';
import { shortBudget } from '../run-request.js';
import type { Server } from '../server.js';
import { KeptScripts } from './kept.js';
import { RecentTexts } from './recent.js';

interface Dependencies {
  readonly internalErrors: InternalErrors;
  readonly reading: { behindBarrier(read: () => void, showsTime: boolean): Promise<void> };
  readonly replica: ReplicaApi;
  readonly server: Server;
}

const replicationTimeoutError = new Failure(
  'CLUSTERDOWN no leader has kept the script within the time-out; send it again',
);

const maxSharedDigests = 10_000;

export class Scripts {
  readonly #executor: Dependencies;
  readonly #localSources = new RecentTexts(10_000, 64 * 1024 ** 2);
  /** The source that was added last, so that a repeated script is not hashed again. */
  #lastSource: string | undefined;
  readonly #keptScripts = new KeptScripts();
  /** The index of the config entry as of which `#keptScripts` was read. */
  #cachedAtIndex = -1;
  /** The digests of the scripts that `share` has already sent to the leader. */
  readonly #sharedDigests = new Set<string>();

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** The replicated scripts, as of the last applied entry. */
  get kept(): KeptScripts {
    this.#refresh();
    return this.#keptScripts;
  }

  #refresh(): void {
    const { raft, store, snapshots } = this.#executor.replica;
    const index = raft?.membership.index ?? 0;
    if (index === this.#cachedAtIndex || snapshots.loading) return;
    const { first } = this.#keptScripts;
    this.#keptScripts.read((key) => store.system(key));
    if (store.applied >= index) this.#cachedAtIndex = index;
    // A SCRIPT FLUSH has run on some node.
    if (this.#keptScripts.first !== first) this.#clearLocalSources();
  }

  /** Remembers a source on this node alone. */
  add(source: string): void {
    // Handle a pending SCRIPT FLUSH first, or it would discard this newer source.
    this.#refresh();
    if (source === this.#lastSource) return;
    this.#lastSource = source;
    this.#localSources.add(sha1(source), source);
  }

  /**
   * Looks up a script by lower-case digest. A source that only this node has cached is ignored if it fails to compile.
   */
  source(digest: string): string | undefined {
    const kept = this.kept.source(digest);
    const localSource = kept === undefined ? this.#localSources.get(digest) : undefined;
    if (localSource === undefined || this.#sharedDigests.has(digest)) return kept ?? localSource;
    const problem = compileError(localSource, shortBudget(this.#executor.replica.workClock));
    return problem === undefined || problem === overrun ? localSource : undefined;
  }

  /** Waits until this node has applied all scripts that have been replicated so far. Rejects with a Failure. */
  catchUp(): Promise<void> {
    return this.#executor.reading.behindBarrier(() => {}, false);
  }

  #clearLocalSources(): void {
    this.#localSources.clear();
    this.#sharedDigests.clear();
    this.#lastSource = undefined;
  }

  /** Replicates a script that a client runs by digest, because the client will do so on other nodes too. */
  share(digest: string, source: string): void {
    if (this.#sharedDigests.has(digest)) return;
    if (this.#sharedDigests.size >= maxSharedDigests) this.#sharedDigests.clear();
    this.#sharedDigests.add(digest);
    this.keep(source).catch((error) => {
      this.#executor.internalErrors.ignoreFailure(error);
      this.#sharedDigests.delete(digest);
    });
  }

  /** Replicates a script to all nodes, or flushes all scripts if `source` is undefined. */
  async keep(source: string | undefined): Promise<void> {
    const text = source === undefined ? {} : { source: Buffer.from(source, 'latin1').toString('base64') };
    const { requestTimeoutMs } = this.#executor.replica.options;
    const answer = await this.#executor.server.askLeader({ request: 'script', ...text }, requestTimeoutMs);
    const { again = false, index = 0 } = JSON.parse(answer) as { readonly again?: boolean; readonly index?: number };
    if (again) throw replicationTimeoutError;
    if (index > 0) await this.#executor.replica.users.waitUntilApplied(index);
    // Fall back to a local change. The leader rejects oversized scripts, and all changes while a member is outdated.
    else if (source === undefined) this.#clearLocalSources();
    else this.add(source);
  }
}
