/**
 * BEGIN, SET, SET, COMMIT on the line protocol, beside a txn of two puts from etcd's Go client. On both sides, each
 * caller has its own socket and keys, and the callers are spread over the three nodes.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import type { Service } from '../../../src/apps/bench/program.js';
import type { Address } from '../../../src/client/address.js';
import { serviceNames } from '../fleet.js';
import { type Candidate, measureCandidate, rateAndCpuText, withEtcdLoad } from './etcd-load.js';
import { measureAlternately, repeat, type Scenario } from './scenario.js';

const callers = 16;
const keysPerCaller = 100;
const value = 'x'.repeat(100);

async function openCaller({ host, port }: Address, caller: number, isPipelined: boolean) {
  const socket = connect({ host, port, noDelay: true });
  await once(socket, 'connect');
  const replies = createInterface({ input: socket })[Symbol.asyncIterator]();
  const send = async (lines: readonly string[]): Promise<void> => {
    socket.write(`${lines.join('\n')}\n`);
    for (const line of lines) {
      const reply = (await replies.next()).value;
      if (reply !== 'OK') throw new Error(`${line.split(' ')[0]} got ${reply ?? 'no reply'}`);
    }
  };
  let count = 0;
  const transact = async (): Promise<void> => {
    const key = `load/${caller}/${count++ % keysPerCaller}`;
    const lines = ['BEGIN', `SET ${key}a ${value}`, `SET ${key}b ${value}`, 'COMMIT'];
    if (isPipelined) return send(lines);
    for (const line of lines) await send([line]);
  };
  return { transact, close: () => socket.destroy() };
}

async function loadLines({ targets }: Service, isPipelined: boolean, seconds: number) {
  const opened = await Promise.all(
    Array.from({ length: callers }, (_, at) => openCaller(targets[at % targets.length]!, at, isPipelined)),
  );
  try {
    const { count, rate } = await repeat(
      opened.map(({ transact }) => transact),
      seconds,
    );
    return { operations: count, seconds: count / rate };
  } finally {
    for (const { close } of opened) close();
  }
}

export const plainTransactions: Scenario = {
  name: 'plain-transactions',
  title: `Transactions of two writes, ${callers} callers`,
  programs: ['etcd'],
  measure: (fleet, { rounds, seconds }) =>
    withEtcdLoad(async (etcdLoad) => {
      const etcd = (await fleet.get('etcd')).service;
      const candidates: Candidate[] = [];
      const { service } = await fleet.get('three');
      for (const isPipelined of [false, true])
        candidates.push({
          title: `${serviceNames.three}, ${isPipelined ? 'pipelined' : 'each line awaited'}`,
          service,
          load: () => loadLines(service, isPipelined, seconds),
        });
      const ports = etcd.targets.map(({ port }) => port);
      candidates.push({
        title: `${serviceNames.etcd}, txn`,
        service: etcd,
        load: () => etcdLoad('two-puts', callers, seconds, ports),
      });
      const medians = await measureAlternately(candidates, rounds, measureCandidate);
      const rows = medians.map((one, at) => [
        candidates[at]!.title,
        rateAndCpuText(one),
        (one.rate / medians.at(-1)!.rate).toFixed(2),
      ]);
      return [[['BEGIN, SET, SET, COMMIT', 'commits, and server CPU', 'ratio'], ...rows]];
    }),
};
