/**
 * The services Lock and Election, which clients for Java and Rust need. They use the keys of Go's recipes, so both
 * kinds exclude each other: a contender is the key NAME/LEASE, and the one that was created first has won.
 *
 * Invariants:
 * - A call wins only by a linearizable read in which its key exists, and no older one does.
 * - A call that gives up deletes its key only if no later call with the same lease has taken that key over.
 */

import { refusal } from '../../execution/commands/etcd/errors.js';
import { type Compare, type Operation, pointOf, type Range } from '../../execution/commands/etcd/requests.js';
import { type KeysResult, keysIn, type TxnResult } from '../../execution/commands/etcd/results.js';
import type { KeyValue } from '../../execution/commands/etcd/view.js';
import type { StoredRange } from '../../execution/commands/history/reader.js';
import { Failure } from '../../execution/commands/replies/reply.js';
import { sleep } from '../../execution/executor/long/reservations.js';
import { endOf } from '../../shared/base/prefix.js';
import { clientKey, storedKey } from '../../shared/protocol/databases.js';
import type { Call } from './call.js';
import type { Context } from './context.js';
import { deadlineExceeded, isTransient } from './errors.js';
import { grantLease } from './leases.js';
import { bytesOf, encode, type Int64, idOf, idText, keyValueMessage, numberOf, textOf, types } from './messages.js';
import { rangeIn } from './operations.js';
import { eventsOf } from './watch/inner-watch.js';

type Bytes = Parameters<typeof textOf>[0];

export interface QueueRequest {
  readonly name: Bytes;
  readonly lease: Int64;
  readonly value?: Bytes;
}

export interface LeaderRequest {
  readonly leader: { readonly key: Bytes; readonly rev: Int64; readonly lease: Int64 } | null;
  readonly value: Bytes;
}

/** As in etcd, a request without a lease gets one that nobody renews. */
const defaultLeaseSeconds = 60;
const retryMs = 100;

const sessionExpired = refusal('unknown', 'mutex: session is expired');
const notLeader = refusal('unknown', 'election: not leader');
const noneElected = refusal('unknown', 'election: no leader');
const noLeaderKey = refusal('unknown', '"leader" field must be provided');

/** The numbers of etcd's enums. */
const Target = { creation: 1, revision: 2 } as const;
const Sort = { ascending: 1, descending: 2, byCreation: 2 } as const;

const hasNumber = (key: string, target: number, number: number): Compare => [pointOf(key), target, 0, number];
const get = (key: string): Range => ['range', pointOf(key), 0, 0, 0, 0, 0, []];
const firstIn = (queue: StoredRange): Range => ['range', queue, 0, 1, 0, Sort.ascending, Sort.byCreation, []];
const lastBefore = (queue: StoredRange, creation: number): Range => {
  return ['range', queue, 0, 1, 0, Sort.descending, Sort.byCreation, [0, 0, 0, creation - 1]];
};

function queueOf(name: Bytes): StoredRange {
  const prefix = storedKey(0, `${textOf(name)}/`);
  return [prefix, endOf(prefix)];
}

/** Runs a transaction. `found` has the first key of each of its operations. It is dropped once `call` has ended. */
async function transact({ backend, client }: Context, compares: Compare[], operations: Operation[], call?: Call) {
  const { result, before, after } = await backend.execute(client, ['txn', compares, operations, []], call);
  const [, results] = result as TxnResult;
  const found = results.map((one) => keysIn((one as KeysResult)[1][0] ?? '', (n) => (n > before ? after : n))[0]);
  return { found, revision: after };
}

/** Repeats an idempotent request through an outage. */
async function repeated<T>({ backend }: Context, isWanted: () => boolean, request: () => Promise<T>): Promise<T> {
  for (; isWanted(); await sleep(backend.node.replica, retryMs))
    try {
      return await request();
    } catch (error) {
      if (!(error instanceof Failure && isTransient(error))) throw error;
    }
  throw deadlineExceeded;
}

/** Resolves with the revision at which the contender has won. */
async function awaitTurn(context: Context, queue: StoredRange, own: KeyValue): Promise<number> {
  for (;;) {
    const read = () => transact(context, [], [get(own.key), lastBefore(queue, own.creation)]);
    const { found, revision } = await repeated(context, () => !context.call.isEnded, read);
    const [present, ahead] = found;
    if (context.call.isEnded) throw deadlineExceeded;
    if (present?.creation !== own.creation) throw sessionExpired;
    if (!ahead) return revision;
    for await (const { type } of eventsOf(context, pointOf(ahead.key), revision)) if (type === 1) break;
  }
}

async function contend(context: Context, { name, lease: id, value = [] }: QueueRequest) {
  const { backend, client, call } = context;
  const queue = queueOf(name);
  const lease = idText(id) || (await grantLease(backend, client, '', defaultLeaseSeconds)).lease;
  const key = queue[0] + bytesOf(lease).readBigInt64BE().toString(16);
  // A key that exists is written again, so that the earlier call sees that it is taken over.
  const enter = () => transact(context, [], [['put', key, 0, textOf(value), lease], get(key), firstIn(queue)], call);
  const { found, revision } = await repeated(context, () => !call.isEnded, enter);
  const own = found[1]!;
  if (found[2]!.key === key && !call.isEnded) return { own, header: backend.header(revision) };
  // The write may have come after that of the client's next call, which would then lose its key.
  if (call.isEnded && own.version > 1) throw deadlineExceeded;
  try {
    return { own, header: backend.header(await awaitTurn(context, queue, own)) };
  } catch (error) {
    const leave = () =>
      transact(context, [hasNumber(key, Target.revision, own.revision)], [['delete', pointOf(key), 0]]);
    await repeated(context, () => !backend.node.replica.isStopped, leave).catch(() => {});
    throw error;
  }
}

export async function lock(context: Context, request: QueueRequest): Promise<object> {
  const { own, header } = await contend(context, request);
  return { header, key: bytesOf(clientKey(own.key)) };
}

export async function unlock({ backend, client, call }: Context, { key }: { readonly key: Bytes }): Promise<object> {
  const { after } = await backend.execute(client, ['delete', rangeIn({ key, range_end: [] }), 0], call);
  return { header: backend.header(after) };
}

export async function campaign(context: Context, request: QueueRequest): Promise<object> {
  const { own, header } = await contend(context, request);
  const key = bytesOf(clientKey(own.key));
  return { header, leader: { name: request.name, key, rev: own.creation, lease: idOf(own.lease) } };
}

/** Writes the key of a candidate, unless it has been deleted since its campaign. */
function writeAsCandidate(
  context: Context,
  { leader }: LeaderRequest,
  write: (key: string, lease: string) => Operation,
) {
  if (!leader) throw noLeaderKey;
  const [key] = rangeIn({ key: leader.key, range_end: [] });
  const isOwn = hasNumber(key, Target.creation, numberOf(leader.rev));
  return context.backend.execute(
    context.client,
    ['txn', [isOwn], [write(key, idText(leader.lease))], []],
    context.call,
  );
}

export async function proclaim(context: Context, request: LeaderRequest): Promise<object> {
  const value = textOf(request.value);
  const { result, after } = await writeAsCandidate(context, request, (key, lease) => ['put', key, 0, value, lease]);
  if (!result[0]) throw notLeader;
  return { header: context.backend.header(after) };
}

export async function resign(context: Context, request: LeaderRequest): Promise<object> {
  const { after } = await writeAsCandidate(context, request, (key) => ['delete', pointOf(key), 0]);
  return { header: context.backend.header(after) };
}

export async function leaderOf(context: Context, { name }: QueueRequest): Promise<object> {
  const { found, revision } = await transact(context, [], [firstIn(queueOf(name))]);
  if (!found[0]) throw noneElected;
  return { header: context.backend.header(revision), kv: keyValueMessage(found[0]) };
}

/** Sends each value that a leader proclaims, until the call ends. */
export async function observe(context: Context, { name }: QueueRequest): Promise<void> {
  const { backend, call } = context;
  const queue = queueOf(name);
  let sentRevision = 0;
  const send = async (kv: object, revision: number): Promise<void> => {
    if (revision !== sentRevision) call.send([encode(types.LeaderResponse, { header: backend.header(revision), kv })]);
    sentRevision = revision;
    await call.drained();
  };
  while (!call.isEnded) {
    const read = () => transact(context, [], [firstIn(queue)]);
    const { found, revision } = await repeated(context, () => !call.isEnded, read);
    const [leader] = found;
    if (leader) await send(keyValueMessage(leader), leader.revision);
    for await (const { type, kv } of eventsOf(context, leader ? pointOf(leader.key) : queue, revision)) {
      if (type === 0) await send(kv, numberOf(kv.mod_revision));
      if (type === 1 || !leader) break;
    }
  }
}
