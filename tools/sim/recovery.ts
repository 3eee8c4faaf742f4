/**
 * Ten seconds after a member has become slow, a client that began on it is as fast as before, and the leader names that
 * member alone. No call fails, repeats or is reordered, a lock stays held, and the warning ends after the fault.
 */
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';
import { Violation } from './check/violation.js';

const callPauseMs = 100;
const recoveryMs = 10_000;
const maxWarningMs = 20_000;

function check(isTrue: boolean, text: string): void {
  if (!isTrue) throw new Violation('recovery', text);
}

/** The ids of the members that the leader names, joined by commas. */
export function namedMembers({ nodes }: SimCluster): string {
  const leader = nodes.map(({ running }) => running?.metrics()).find((metrics) => metrics?.distributed_is_leader);
  return `${Object.entries(leader?.distributed_member_slow ?? {}).flatMap(([id, isSlow]) => (isSlow ? id : []))}`;
}

export async function checkRecovery(cluster: SimCluster, sick: SimNode, slowDown: () => () => void): Promise<void> {
  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.world.schedule(ms, undefined, 'sleep', resolve));
  const db = cluster.db({ nodes: [sick] });
  const key = `recovery/${cluster.now}`;
  let calls = 0;
  const timeCall = async (): Promise<number> => {
    const beganMs = cluster.now;
    const expected = Math.ceil(++calls / 2);
    const isWrite = calls % 2 === 1;
    const reply = Number(await (isWrite ? db.increment(key) : db.get(key)).catch(String));
    // A read that is retried on another node may see the increments that were called while it waited.
    const highest = isWrite ? expected : Math.ceil(calls / 2);
    return reply >= expected && reply <= highest ? cluster.now - beganMs : Number.NaN;
  };
  const medianOver = async (ms: number): Promise<number> => {
    const pending: Promise<number>[] = [];
    for (; pending.length < ms / callPauseMs; await sleep(callPauseMs)) pending.push(timeCall());
    const times = await Promise.all(pending);
    check(!times.includes(Number.NaN), 'a call has failed, was repeated, or was reordered');
    return times.sort((a, b) => a - b)[times.length >> 1]!;
  };
  const lock = await db.lock(`${key}/lock`);
  const healthyMs = await medianOver(1_000);
  const heal = slowDown();
  await medianOver(recoveryMs);
  const named = namedMembers(cluster);
  check(named === `${sick.id}`, `node ${sick.id} is slow, but the leader names [${named}]`);
  const sickMs = await medianOver(2_000);
  check(sickMs <= 2 * healthyMs + 10, `calls take ${sickMs} ms, and took ${healthyMs} ms before the fault`);
  check(lock.held, 'a lock was lost');
  heal();
  await db.close();
  await sleep(maxWarningMs);
  check(namedMembers(cluster) === '', `the leader still names [${namedMembers(cluster)}] after the fault`);
}
