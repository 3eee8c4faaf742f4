/**
 * `recover`: makes the directory of a surviving member a new cluster of one.
 *
 * A directory does not know its commit index, so all of its log is applied. That includes every write that this member
 * had stored, acknowledged or not. Writes that only other members had stored are lost.
 *
 * Invariant: the directory is not modified until the other members have been asked and the operator has agreed.
 */

import { toHex } from '../../../shared/base/bytes.js';
import type { Env } from '../../../shared/env/env.js';
import type { ClusterStatus } from '../../../shared/protocol/cluster.js';
import { NodeError } from '../../config/options.js';
import { join } from '../../log/files.js';
import { inspectLog, type ReadOnlyLog } from '../../log/log.js';
import { META_FILE } from '../../log/meta.js';
import { readHeader } from '../../log/record.js';
import { finishReplacement, isBeingReplaced } from '../../log/recovery/replacement.js';
import { DAMAGED_FILE } from '../../log/recovery/salvage.js';
import { MEMBERS_KEY } from '../../store/config.js';
import { recordToApply } from '../../store/rounds.js';
import type { Store } from '../../store/store.js';
import { askStatus } from '../membership/ask.js';
import { isSuccessorOf } from '../membership/lineage.js';
import { isOutgoing, isVoter, type Member, type Members, parseMembers, takesPart } from '../membership/members.js';
import { readNote } from '../membership/notes.js';
import { FirstLoad } from '../snapshots/first-load.js';
import { LoadProgress } from '../snapshots/progress.js';
import { DIVERGED_FILE } from '../snapshots/rebuild.js';
import { decodeSnapshotMeta } from '../snapshots/snapshot-meta.js';
import { applyStaged, stageEntry } from './replay.js';
import {
  asNodeError,
  emptyStore,
  firstRevision,
  makeSuccessor,
  type Successor,
  type SuccessorOptions,
  tooLarge,
  withLock,
} from './successor.js';

const queryTimeoutMs = 3_000;

export interface RecoverOptions extends SuccessorOptions {
  /** Recover regardless of what the other members answer. */
  readonly force?: boolean | undefined;
  /** Asks the operator to confirm, before anything is modified. Throwing cancels the recovery. */
  confirm(survey: Survey): Promise<void> | void;
}

/** What the directory holds, and what the other members have answered. */
export interface Survey {
  readonly id: number;
  readonly cluster: string;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The wall-clock time when the last entry was written; undefined if the directory has only a snapshot. */
  readonly dateMs: number | undefined;
  readonly keys: number;
  readonly others: readonly PeerReport[];
}

export interface PeerReport {
  readonly member: Member;
  /** Undefined if the member gave no status; `failure` then says why. */
  readonly status: ClusterStatus | undefined;
  readonly failure: string;
  readonly isUnresponsive: boolean;
}

/**
 * Turns a data directory into a new cluster of one. Resolves with undefined if an earlier `recover` has already done so
 * and that cluster has not been used since. Rejects with NodeError.
 */
export async function recoverDataDir(env: Env, options: RecoverOptions): Promise<Successor | undefined> {
  const { disk } = env;
  const { dataDir } = options;
  try {
    if (!disk.exists(join(dataDir, META_FILE)) && !isBeingReplaced(disk, dataDir))
      throw new NodeError(`${dataDir} is not the data directory of a node; pass the --data-dir of a surviving member`);
    return await withLock(env, dataDir, async () => {
      finishReplacement(disk, dataDir);
      checkDamageMarkers(env, dataDir);
      const store = emptyStore(env, options);
      const { members, ...found } = await load(env, options, store);
      const [phase, kind] = readNote(disk, dataDir, 'restored');
      if (phase === 'new' && kind === 'folder' && members.filter(isVoter).length === 1) return undefined;
      const others = members.filter((member) => takesPart(member) && member.id !== found.id);
      const survey = { ...found, others: await Promise.all(others.map((member) => ask(env, member))) };
      const objection = options.force ? undefined : objectionTo(survey, members);
      if (objection) throw new NodeError(`${objection}; to recover ${dataDir} nevertheless, pass --force`);
      // With `force`, cap the date at the current time, because the last leader's clock may have been wrong.
      const dateMs = Math.min(found.dateMs ?? env.clock.wall(), options.force ? env.clock.wall() : Infinity);
      firstRevision(env.clock.wall(), store.stats().revision, dateMs);
      await options.confirm(survey);
      return await makeSuccessor(env, options, { kind: 'folder', store, cluster: found.cluster, dateMs, id: found.id });
    });
  } catch (error) {
    throw asNodeError(error);
  }
}

const alternativesHint = 'recover the directory of another member, or restore a backup';

function checkDamageMarkers({ disk }: Env, dataDir: string): void {
  if (disk.exists(join(dataDir, DAMAGED_FILE)))
    throw new NodeError(`${dataDir} is damaged, and has lost entries that it had stored; ${alternativesHint}`);
  if (disk.exists(join(dataDir, DIVERGED_FILE)))
    throw new NodeError(
      `${dataDir} has diverged: its state differs from that of the other members; ${alternativesHint}`,
    );
}

/** Fills the store with the snapshot and the whole log. */
async function load(env: Env, options: RecoverOptions, store: Store) {
  const { dataDir, memoryBytes } = options;
  const progress = new LoadProgress(env.clock, options.log);
  const firstLoad = new FirstLoad(store, env.timers, progress);
  const checkFits = (bytes: number): void => {
    if (bytes > (memoryBytes ?? bytes)) throw tooLarge(dataDir, bytes, memoryBytes, 'recover');
  };
  const log = await inspectLog({
    disk: env.disk,
    directory: dataDir,
    crc32c: store.crc32c,
    preload: async (snapshot) => {
      if (!snapshot) return;
      checkFits(decodeSnapshotMeta(snapshot.info)?.state.logicalBytes ?? 0);
      await firstLoad.load(snapshot);
    },
    onScan: (share) => progress.report('log', share),
  });
  try {
    await firstLoad.finish(log);
    const firstAppliedIndex = store.applied;
    const dateMs = applyAll(log, store, () => {
      checkFits(store.stats().logicalBytes);
      progress.report('replay', (store.applied - firstAppliedIndex) / (log.lastIndex - firstAppliedIndex));
    });
    const record = store.system(MEMBERS_KEY);
    if (!log.bootstrap || !record) throw new NodeError(`${dataDir} holds no data of a cluster; ${alternativesHint}`);
    const { nodeId: id, lastIndex, lastTerm } = log;
    const cluster = toHex(log.bootstrap.clusterId);
    return { id, cluster, lastIndex, lastTerm, dateMs, keys: store.stats().keys, members: parseMembers(record) };
  } finally {
    log.close();
  }
}

/** Applies the whole log. Returns the leader's wall clock time in the last entry. */
function applyAll(log: ReadOnlyLog, store: Store, onStep: () => void): number | undefined {
  let dateMs: number | undefined;
  for (const entry of log.entriesFrom(Math.min(store.applied + 1, log.lastIndex))) {
    dateMs = readHeader(entry.bytes).wall;
    if (entry.index <= (log.snapshot?.index ?? 0)) continue;
    if (stageEntry(store, { ...entry, bytes: recordToApply(entry, log, log.lastIndex) })) onStep();
  }
  applyStaged(store);
  return dateMs;
}

function ask(env: Env, member: Member): Promise<PeerReport> {
  return new Promise((resolve) => {
    askStatus(env, member.address, queryTimeoutMs, (status, failure, isUnresponsive) =>
      resolve({ member, status, failure, isUnresponsive }),
    );
  });
}

/** Returns an objection if recovering here would lose writes unnecessarily or create a second cluster. */
function objectionTo(survey: Survey, members: Members): string | undefined {
  const { id, cluster, lastIndex, lastTerm, others } = survey;
  const describePeer = ({ member }: PeerReport): string => `node ${member.id} at ${member.address}`;
  const successor = others.find(({ status }) => status?.cluster && isSuccessorOf(status.cluster, cluster));
  if (successor)
    return `${describePeer(successor)} was recovered or restored already: start this node with an empty directory`;
  const sameClusterPeers = others.filter(({ status }) => status?.cluster === cluster);
  const voters = members.filter((member) => isVoter(member) || isOutgoing(member));
  // Exclude members that are repairing their log. They report a last index of 0, and cannot vote.
  const votingPeers = sameClusterPeers.filter(({ status }) => status!.position.lastIndex !== 0);
  const availableVoters = voters.filter(
    (voter) => voter.id === id || votingPeers.some(({ member }) => member === voter),
  );
  if (
    sameClusterPeers.some(({ status }) => status!.leader !== null) ||
    (sameClusterPeers.length > 0 && availableVoters.length > voters.length / 2)
  )
    return `a majority is there, because ${sameClusterPeers.map(describePeer).join(' and ')} answered: start this node as usual`;
  for (const other of sameClusterPeers) {
    const { lastIndex: index, lastTerm: term } = other.status!.position;
    if (term > lastTerm || (term === lastTerm && index > lastIndex))
      return `${describePeer(other)} has a newer log, up to entry ${index} of term ${term}: stop it, and recover its directory`;
  }
  // A member that rejects the status request is still running.
  const refusingPeer = others.find(({ status, isUnresponsive }) => !status && !isUnresponsive);
  return (
    refusingPeer &&
    `node ${refusingPeer.member.id} may be running (${refusingPeer.failure}): pass the --tls flags of this node, if it has any`
  );
}
