/**
 * Expiry: the order in which records expire, and the number of those that have.
 *
 * A record with a deadline counts as *absent* as soon as log time has reached the deadline: every lookup compares the
 * two (`expired` in `record.ts`). Its *removal* follows later, a bounded number of records in each entry (`apply.ts`).
 * For that purpose this file keeps two indexes of the newest records with a deadline, one of users' records and one of
 * system records. Each is a treap (Aragon and Seidel, "Randomized search trees"). Its nodes are in front of the
 * records, in the same blocks, so an index needs no memory of its own, and no operation on it can fail.
 *
 * The order is by deadline, revision and key; of two equal keys the user's comes first. It is total and depends only on
 * the records, so they are removed in the same order on every replica, even on one that loaded them from a snapshot.
 * The counts in the nodes give the number of users' keys that have expired but are not removed, without a walk over
 * them. Readers on other threads never use the nodes.
 *
 * The heap order of the treap depends on the addresses of records. So to move a record, remove it from the index first,
 * and add it at its new address afterwards.
 */
import { EXPIRY_STATE } from '../layout';
import { addressOf, check, FAIL_EXPIRY } from '../memory/memory';
import { compareKeys, expired, NODE_BYTES, recDeadline, recRevision, recSystem } from './record';

/** In front of a record with a deadline. */
@unmanaged
export class TreapNode {
  left: u32; // root of the records before this one, or 0
  right: u32; // root of the records after it, or 0
  count: u32; // records in this subtree
  /**
   * NODE_MARK: this block begins with a node (a record without one has its key's length here, which is never
   * NODE_MARK).
   */
  marked: u32;
}

@unmanaged
class ExpiryState {
  users: u32; // root of the users' records, or 0
  before: u32; // of the last split: root of the records before the pivot
  rest: u32; // of the last split: root of the others
  work: u32; // records added and removed since the last call of `expiryWork`
  system: u32; // root of the system records, or 0
}
const state = changetype<ExpiryState>(EXPIRY_STATE);

/** Offsets of the links, for loops that hold the address of either one, or of a root. */
const LEFT = <u32>offsetof<TreapNode>('left');
const RIGHT = <u32>offsetof<TreapNode>('right');
export const NODE_MARK: u32 = 0xffffffff;

function nodeOf(record: u32): TreapNode {
  return changetype<TreapNode>(record - NODE_BYTES);
}

/** The priority of a record in the treap's heap order: a hash of its address. */
function priority(record: u32): u32 {
  let h = record;
  h = (h ^ (h >> 16)) * 0x85ebca6b;
  h = (h ^ (h >> 13)) * 0xc2b2ae35;
  return h ^ (h >> 16);
}

function before(a: u32, b: u32): bool {
  const deadlineA = recDeadline(a);
  const deadlineB = recDeadline(b);
  if (deadlineA != deadlineB) return deadlineA < deadlineB;
  if (recRevision(a) != recRevision(b)) return recRevision(a) < recRevision(b);
  const order = compareKeys(a, b);
  return order != 0 ? order < 0 : recSystem(b) && !recSystem(a);
}

function count(node: u32): u32 {
  return node == 0 ? 0 : nodeOf(node).count;
}

function recount(node: u32): void {
  const t = nodeOf(node);
  t.count = count(t.left) + count(t.right) + 1;
}

/** The address of the root above a record. */
function rootOf(record: u32): u32 {
  return EXPIRY_STATE + <u32>(recSystem(record) ? offsetof<ExpiryState>('system') : offsetof<ExpiryState>('users'));
}

/** Empties the index of users' records without touching one. */
export function expiryWipe(): void {
  state.users = 0;
}

/** Empties both indexes without touching a record. */
export function expiryReset(): void {
  expiryWipe();
  state.system = 0;
  state.work = 0;
}

/** The number of changes to the index since the last call. The caller adds their cost to the work of a slice. */
export function expiryWork(): u32 {
  const work = state.work;
  state.work = 0;
  return work;
}

function countWork(): void {
  state.work++;
}

/** Marks the block of this record as one that begins with a node. `compact.ts` needs the mark to find the record. */
export function markNode(record: u32): void {
  nodeOf(record).marked = NODE_MARK;
}

/** Adds a record with a deadline to the index. */
export function expiryAdd(record: u32): void {
  countWork();
  const mine = priority(record);
  let link = rootOf(record);
  let node = load<u32>(link);
  while (node != 0 && priority(node) >= mine) {
    const t = nodeOf(node);
    t.count++;
    link = addressOf(t) + (before(record, node) ? LEFT : RIGHT);
    node = load<u32>(link);
  }
  split(node, record);
  const t = nodeOf(record);
  markNode(record);
  t.left = state.before;
  t.right = state.rest;
  recount(record);
  store<u32>(link, record);
}

/** Splits a subtree into the records before `pivot` and the others. */
function split(node: u32, pivot: u32): void {
  if (node == 0) {
    state.before = 0;
    state.rest = 0;
    return;
  }
  const t = nodeOf(node);
  if (before(node, pivot)) {
    split(t.right, pivot);
    t.right = state.before;
    state.before = node;
  } else {
    split(t.left, pivot);
    t.left = state.rest;
    state.rest = node;
  }
  recount(node);
}

export function expiryRemove(record: u32): void {
  countWork();
  let link = rootOf(record);
  let node = load<u32>(link);
  while (node != record) {
    check(node != 0, FAIL_EXPIRY);
    const t = nodeOf(node);
    t.count--;
    link = addressOf(t) + (before(record, node) ? LEFT : RIGHT);
    node = load<u32>(link);
  }
  const t = nodeOf(record);
  join(link, t.left, t.right);
}

/** Joins two subtrees and stores the root at address `to`. All records of `first` must be before those of `second`. */
function join(to: u32, first: u32, second: u32): void {
  let link = to;
  let a = first;
  let b = second;
  while (a != 0 && b != 0) {
    if (priority(a) >= priority(b)) {
      const t = nodeOf(a);
      store<u32>(link, a);
      t.count += count(b);
      link = addressOf(t) + RIGHT;
      a = load<u32>(link);
    } else {
      const t = nodeOf(b);
      store<u32>(link, b);
      t.count += count(a);
      link = addressOf(t) + LEFT;
      b = load<u32>(link);
    }
  }
  store<u32>(link, a | b);
}

/** The record with the earliest deadline, or 0. */
export function expiryFirst(): u32 {
  const user = firstUnder(state.users);
  const system = firstUnder(state.system);
  return user == 0 || (system != 0 && before(system, user)) ? system : user;
}

function firstUnder(root: u32): u32 {
  let node = root;
  if (node == 0) return 0;
  for (let left = nodeOf(node).left; left != 0; left = nodeOf(node).left) node = left;
  return node;
}

/** The number of users' records with a deadline that has not passed by `time`. */
export function expiringUsers(time: u64): u32 {
  return count(state.users) - expiredUsers(time);
}

/** The number of users' records that have expired by `time` but are not removed. */
export function expiredUsers(time: u64): u32 {
  let node = state.users;
  let n: u32 = 0;
  while (node != 0) {
    const t = nodeOf(node);
    if (expired(node, time)) {
      n += count(t.left) + 1;
      node = t.right;
    } else {
      node = t.left;
    }
  }
  return n;
}
