/** Decides whether calls run on this node, behind the read barrier, or in a round of the leader. */

import type { ReplicaApi } from '../../core/replica/api.js';
import { parseSession, replyWithoutExecuting } from '../../core/store/session-record.js';
import { storedKey } from '../../shared/protocol/databases.js';
import { blockingKeysOf, onlyReads } from './calls.js';
import type { Client } from './client.js';
import { failure } from './errors.js';
import type { Forwarder } from './forwarder.js';
import { failedProgress } from './forwarder.js';
import type { Reading } from './reading.js';
import { type Call, noProgress, type Progress, type Run } from './request.js';
import { maxWeight } from './waiting/wait.js';
import type { Waiters } from './waiting/waiters.js';

export interface RoutingHost {
  readonly forwarder: Forwarder;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly waiters: Waiters;
}

interface RunOfCalls extends Run {
  readonly tasks: readonly Call[];
}

/** Runs the first calls of a run. May reject with a Failure. */
export function route(executor: RoutingHost, client: Client, run: RunOfCalls): Promise<Progress> {
  const first = run.tasks[0]!;
  client.hasOnlyRead = !first.bulk && run.tasks.every(onlyReads);
  if (first.bulk) return beginBulk(executor, first);
  const seemsToRead = first.program.kind === 'etcd' && first.program.seemsToRead === true;
  return readOrSubmit(executor, run, seemsToRead || (!client.isBlocked && willWait(executor, first)));
}

/** Checks a bulk call's session first, as a round would. A retry must get its stored reply instead of blocking. */
async function beginBulk(executor: RoutingHost, { sequenced }: Call): Promise<Progress> {
  if (!sequenced) return noProgress('overrun');
  const { reading } = executor;
  const { store } = executor.replica;
  const storedReply = await reading.behindBarrier(({ logTime }) =>
    replyWithoutExecuting(parseSession(store.session(sequenced.session, logTime)), sequenced),
  );
  return storedReply === undefined ? noProgress('overrun') : { ...noProgress(), replies: [`${storedReply}\n`] };
}

/** Whether a new call will probably block: its keys are absent or very many, or older waiters come first. */
function willWait(executor: RoutingHost, call: Call): boolean {
  const { waiters } = executor;
  const { store, options } = executor.replica;
  const keys = blockingKeysOf(call);
  if (!keys || call.sequenced || store.loading || options.read === 'stale') return false;
  if (keys.length > maxWeight) return true;
  const storedKeys = keys.map((key) => storedKey(call.database ?? 0, key));
  return storedKeys.every((key) => waiters.has(key) || store.revisionOf(key, store.logTime) === 0);
}

/**
 * Forwards a run to the leader. It is first tried locally, and forwarded only if it writes, when the disks are full or
 * the call will probably write nothing (so idle consumers and refused transactions add nothing to the log).
 */
async function readOrSubmit(executor: RoutingHost, run: RunOfCalls, seemsToRead: boolean): Promise<Progress> {
  const { freeSpace, users } = executor.replica;
  if (!freeSpace.refuses && !seemsToRead && !run.tasks.every(onlyReads)) return executor.forwarder.submit(run);
  const progress = await executor.reading.run(run, users.permissionsOf(run.identity));
  if (progress.stop !== 'writes' || progress.replies.length > 0) return progress;
  if (freeSpace.refuses !== 'all') return executor.forwarder.submit(run);
  const refusal = failure(freeSpace.isCutOff ? 'noLeader' : 'diskFull');
  return failedProgress({ ...run, tasks: run.tasks.slice(0, 1) }, refusal);
}
