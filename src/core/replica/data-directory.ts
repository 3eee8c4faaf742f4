/**
 * Opens the data directory at startup, and checks it against the flags.
 *
 * A directory that belongs to a cluster records the members and this node's address; flags that say
 * something else are ignored with a warning, or refused if the others could not reach the node. An empty directory
 * needs flags that lead to a cluster.
 */

import { type Env, ProcessorError } from '../../shared/env/env.js';
import { formatAddress, isAddress, isLoopback, parseAddress } from '../../shared/protocol/address.js';
import {
  DirectoryInUseError,
  flagsToMatchAddress,
  hostFlags,
  isHostName,
  isWildcard,
  NodeError,
  type NodeOptions,
  shutdownGraceMs,
  WrongPortError,
} from '../config/options.js';
import { type Log, openLog } from '../log/log.js';
import { type BootstrapRecord, type Crc32c, LogError, type LogOptions } from '../log/types.js';
import { EntryType } from '../store/store.js';
import { logCacheBytes } from './health/memory.js';
import { formatPeers, samePeers } from './membership/bootstrap.js';
import { pendingAddress, takesPart } from './membership/members.js';
import { hasNote, readNote } from './membership/notes.js';
import type { Roster } from './membership/roster.js';

/** A restarted process waits this long for the previous one to release the lock on the data directory. */
const lockTimeoutMs = 2 * shutdownGraceMs;
const retryMs = 50;
/** After a snapshot, this share of `snapshotLogBytes` stays in the log for followers that are slightly behind. */
const retainedLogShare = 1 / 4;
/** The target number of log segments, and the minimum and maximum segment size in bytes. */
const segmentsKept = 4;
const segmentSizes = [65_536, 16 * 1024 ** 2] as const;

/** Opens the log, and increments the node's start counter. Rejects with NodeError. */
export async function openDataDir(
  env: Env,
  options: NodeOptions,
  checksum: Crc32c,
  hooks: Pick<LogOptions, 'preload' | 'onScan'> = {},
): Promise<Log> {
  const { dataDir, id } = options;
  if (!env.disk.exists(dataDir)) checkFirstStart(options);
  try {
    const log = await openWhenFree(env, {
      ...hooks,
      disk: env.disk,
      random: env.random,
      clock: env.clock,
      defer: (callback) => env.timers.defer(callback),
      crc32c: checksum,
      directory: dataDir,
      repair: (bootstrap) => hasNote(env.disk, dataDir, 'others') || hasOtherMembers(options, bootstrap),
      onWarning: (message, event) => options.log('warn', message, event),
      nodeId: id,
      configType: EntryType.config,
      cacheBytes: logCacheBytes(options),
      tailBytes: Math.floor(options.snapshotLogBytes * retainedLogShare),
      segmentBytes: options.segmentBytes ?? segmentBytes(options.snapshotLogBytes),
    });
    try {
      log.saveVote({ ...log.vote, starts: log.vote.starts + 1 });
    } catch (error) {
      await log.close();
      throw error;
    }
    return log;
  } catch (error) {
    if (error instanceof NodeError) throw error;
    if (isLocked(error)) throw new DirectoryInUseError(error.message);
    if (error instanceof LogError || error instanceof ProcessorError) throw new NodeError(error.message);
    throw new NodeError(`cannot open the data directory ${dataDir}: ${(error as Error).message}`);
  }
}

const isLocked = (error: unknown): error is LogError => error instanceof LogError && error.code === 'locked';

function openWhenFree(env: Env, options: LogOptions): Promise<Log> {
  return acquireWithRetry(env, lockTimeoutMs, () => openLog(options), isLocked);
}

/** Whether another process holds the lock on the directory. False if the directory cannot be locked at all. */
export async function isInUse({ disk }: Env, dataDir: string): Promise<boolean> {
  try {
    const lock = await disk.lock(dataDir);
    lock?.release();
    return lock === undefined;
  } catch {
    return false;
  }
}

/** Acquires a resource that the node's previous process may still hold. Retries `isHeld` errors for up to `maxMs`. */
export async function acquireWithRetry<T>(
  env: Env,
  maxMs: number,
  acquire: () => Promise<T>,
  isHeld: (error: unknown) => boolean,
): Promise<T> {
  const startedAt = env.clock.monotonic();
  for (;;) {
    try {
      return await acquire();
    } catch (error) {
      if (!isHeld(error) || env.clock.monotonic() - startedAt > maxMs) throw error;
      await new Promise<void>((resolve) => void env.timers.after(retryMs, resolve));
    }
  }
}

/**
 * Whether a node can repair a damaged directory from other members. The directory's bootstrap record decides, even with
 * --join, so that a single-node cluster does not wait for members that it never had. Without that record the flags
 * decide.
 */
function hasOtherMembers({ id, peers, join }: NodeOptions, bootstrap: BootstrapRecord | undefined): boolean {
  if (join && !bootstrap) return true;
  const members = bootstrap?.members ?? peers ?? [];
  return members.some((member) => member.id !== id);
}

/** Chooses the log segment size. Compaction drops only whole segments, so the retained log should span several. */
function segmentBytes(snapshotLogBytes: number): number {
  const wantedBytes = Math.ceil(snapshotLogBytes / segmentsKept / 512) * 512;
  return Math.min(Math.max(wantedBytes, segmentSizes[0]), segmentSizes[1]);
}

/** The addresses that an empty node asks to join through, or undefined if it bootstraps a new cluster. */
export function addressesToAsk({ id, host, peers, join, firstNode }: NodeOptions): readonly string[] | undefined {
  if (join || peers || id === 1) return join;
  return isLoopback(host) ? [firstNode] : undefined;
}

/** Treats `--peers` as `--join` for an empty node that is not in the list, so that all nodes can share one list. */
export function withJoin(options: NodeOptions, log: Log): NodeOptions {
  const { id, peers } = options;
  if (log.bootstrap || !peers || peers.some((peer) => peer.id === id)) return options;
  return { ...options, peers: undefined, join: peers.map((peer) => peer.address) };
}

/** Throws if an empty node can neither join nor bootstrap a cluster. */
function checkFirstStart(options: NodeOptions): void {
  const { id, host, port, publicHost, advertise, dataDir, peers, join } = options;
  if (options.moved)
    throw new NodeError(
      `--moved needs the data directory of a member, and ${dataDir} belongs to no cluster; pass the right --data-dir, or start a new node without --moved`,
    );
  const ownAddressText = advertise ?? formatAddress({ host: publicHost ?? host, port });
  if (join?.every((address) => address === ownAddressText))
    throw new NodeError(
      `--join ${ownAddressText} names only this node itself; pass the addresses of members of the cluster`,
    );
  if (peers || id === 1 || addressesToAsk(options)) return;
  throw new NodeError(
    `node ${id} has no data directory yet (${dataDir}), and only node 1 starts a single-node cluster; pass --join with the address of a member, or --peers with all members`,
  );
}

/**
 * The address by which other members know this node, which may also listen on other interfaces. A cluster of one
 * uses the address at which it was started, and so does a node with `--moved`.
 */
export function ownAddress(env: Env, options: NodeOptions, log: Log, roster: Roster, port: number): string {
  const { id, peers, host, publicHost, advertise, moved } = options;
  const isOnlyMember = roster.members.filter(takesPart).length === 1 && roster.own !== undefined;
  const recordedAddress = isOnlyMember || moved ? undefined : knownAddress(env, options, log, roster);
  const listedPeer = peers?.find((peer) => peer.id === id);
  // A restored node is alone only until the others in --peers have joined.
  const isRestored = [pendingAddress, listedPeer?.address].includes(roster.own?.address);
  const configuredAddress = !log.bootstrap || moved || isRestored || peers?.length === 1 ? listedPeer : undefined;
  return (
    recordedAddress ?? advertise ?? configuredAddress?.address ?? formatAddress({ host: publicHost ?? host, port })
  );
}

/** This node's address in the member list. If the log is damaged, a note on disk may record a more recent move. */
function knownAddress({ disk }: Env, { dataDir }: NodeOptions, log: Log, roster: Roster): string | undefined {
  const [, movedTo = ''] = log.damaged ? readNote(disk, dataDir, 'moved') : [];
  return isAddress(movedTo) ? movedTo : roster.own?.address;
}

/** Compares the flags with the data directory. Throws NodeError for fatal mismatches, and warns about other ones. */
export function checkFlags(env: Env, options: NodeOptions, log: Log, roster: Roster, port: number): void {
  if (!log.bootstrap) {
    checkFirstStart(options);
    return;
  }
  const { peers, join, advertise } = options;
  const activeMembers = roster.members.filter(takesPart);
  const [strayClusterMessage] = readNote(env.disk, options.dataDir, 'stray');
  if (strayClusterMessage !== undefined) throw new NodeError(strayClusterMessage);
  // Skip the checks for a freshly restored node, which needs its flags to find the other nodes.
  if (activeMembers.length === 1 && hasNote(env.disk, options.dataDir, 'restored')) return;
  if (options.moved) {
    if (peers || join || activeMembers.length <= 1) return;
    throw new NodeError('--moved needs --peers or --join with the present addresses of the other members');
  }
  // With --advertise, ignore members missing from --peers: a grown cluster may still use its initial list.
  const listedMembers =
    advertise === undefined ? activeMembers : activeMembers.filter(({ id }) => peers?.some((peer) => peer.id === id));
  if (peers && !samePeers(peers, listedMembers) && Math.max(peers.length, activeMembers.length) > 1)
    options.log('warn', `--peers is ignored: the data directory says ${formatPeers(activeMembers)}`, {
      event: 'flag.peers-ignored',
    });
  if (join)
    options.log('warn', '--join is ignored: the data directory belongs to a cluster already', {
      event: 'flag.join-ignored',
    });
  const recordedAddress = knownAddress(env, options, log, roster);
  if (activeMembers.length > 1 && recordedAddress)
    checkListenAddress(options, recordedAddress, port, env.network.tls?.isRequired);
}

const movedHint = 'with --moved if it has moved and its old process is gone';

/** Throws NodeError if the node does not listen at `recordedAddress`, where the other members expect it. */
function checkListenAddress(options: NodeOptions, recordedAddress: string, port: number, requiresTls?: boolean): void {
  const { id, host, peers, advertise, log } = options;
  if (advertise === recordedAddress) return;
  if (advertise !== undefined)
    throw new NodeError(
      `the cluster knows node ${id} at ${recordedAddress}, not at ${advertise}; start it with --advertise ${recordedAddress}, or ${movedHint}`,
    );
  // If `--peers` lists the recorded address, listening elsewhere is intentional (a proxy or port mapping). The CLI
  // already warns about that.
  const isIntentional = peers?.some((peer) => peer.id === id && peer.address === recordedAddress);
  const knownEndpoint = parseAddress(recordedAddress);
  if (!isIntentional && isLoopback(host) && isHostName(knownEndpoint.host)) {
    const hint = `unless ${knownEndpoint.host} is this machine's own loopback, start it with ${hostFlags(knownEndpoint.host, requiresTls)}`;
    log('warn', `the cluster knows node ${id} at ${recordedAddress}, and it listens on ${host} alone: ${hint}`, {
      event: 'address.differs',
      address: recordedAddress,
    });
  }
  const flags = flagsToMatchAddress(recordedAddress, isIntentional ? knownEndpoint.host : host, port, requiresTls);
  const mismatchText = `the cluster knows node ${id} at ${recordedAddress}, not at ${formatAddress({ host, port })}`;
  if (flags === undefined) {
    // Only warn, because the recorded address may still reach this node through NAT.
    const configuredAddress = peers?.find((peer) => peer.id === id)?.address;
    const isAtOtherAddress = configuredAddress
      ? configuredAddress !== recordedAddress
      : !isWildcard(host) && !isLoopback(host) && host !== knownEndpoint.host;
    if (isAtOtherAddress)
      log(
        'warn',
        `the cluster knows node ${id} at ${recordedAddress}, and connects to it only there; start it ${movedHint}`,
        {
          event: 'address.not-dialled',
          address: recordedAddress,
        },
      );
    return;
  }
  const advice = `start it with ${flags}, or ${movedHint}`;
  if (flags === `--port ${knownEndpoint.port}`) throw new WrongPortError(mismatchText, advice);
  throw new NodeError(`${mismatchText}; ${advice}`);
}
