/** etcd's API on our nodes beside etcd itself, with etcd's Go client, and our own protocol on the same nodes. */
import { runLoadProcesses } from '../../../src/apps/bench/load-process.js';
import { freePorts } from '../../../src/apps/bench/local-cluster.js';
import type { Service } from '../../../src/apps/bench/program.js';
import { loadOf } from '../measure.js';
import { medianRateText } from '../text.js';
import { type Candidate, measureCandidate, rateAndCpuText, withEtcdLoad } from './etcd-load.js';
import { administer, measureAlternately, type Scenario } from './scenario.js';

const usualClients = 100;

/** The warm-up fills this, so that the figures include trimming. */
const maxBytes = 8 * 1024 ** 2;

interface Work {
  readonly title: string;
  /** The call of etcd-load.go. */
  readonly call: string;
  readonly clients?: number;
  /** The same work on our own protocol. */
  readonly command?: 'SET' | 'GET';
}

const works: readonly Work[] = [
  { title: 'put', call: 'put', command: 'SET' },
  { title: 'get', call: 'get', command: 'GET' },
  { title: 'txn', call: 'txn' },
  { title: 'range of 100 keys', call: 'range' },
  { title: 'range of 10,000 keys, 4 clients', call: 'long-range', clients: 4 },
  { title: 'put, and its event on a watch', call: 'watch' },
  { title: 'lease: grant, put and revoke', call: 'lease' },
  { title: 'lease: keep-alive', call: 'keep-alive' },
];

export const etcdApi: Scenario = {
  name: 'etcd-api',
  title: "etcd's API",
  programs: ['etcd'],
  measure: (fleet, { rounds, seconds }) =>
    withEtcdLoad(async (etcdLoad) => {
      const ports = await freePorts(3);
      const ours = await fleet.withFlags('three', (member) => ['--etcd-port', `${ports[member]}`]);
      await administer(ours.targets[0]!, { request: 'history', action: 'add', maxBytes });
      const etcd = (await fleet.get('etcd')).service;
      const etcdPorts = etcd.targets.map(({ port }) => port);

      const withGo = (work: Work, name: string, service: Service, at: readonly number[]): Candidate => ({
        title: `${work.title}, ${name}`,
        service,
        load: () => etcdLoad(work.call, work.clients ?? usualClients, seconds, at),
      });
      const withOwnProtocol = (command: 'SET' | 'GET'): Candidate => ({
        title: command,
        service: ours,
        async load() {
          const result = await runLoadProcesses(
            loadOf('three', ours, { command, clients: usualClients }, { seconds }),
            1,
          );
          if (result.errors > 0) throw new Error(`${result.errors} requests have failed`);
          return result;
        },
      });

      const rows = [[`${usualClients} clients`, 'Distributed', 'etcd, 3 nodes', 'ratio', 'our own protocol']];
      for (const work of works) {
        const candidates = [withGo(work, 'Distributed', ours, ports), withGo(work, 'etcd', etcd, etcdPorts)];
        if (work.command) candidates.push(withOwnProtocol(work.command));
        const [first, second, own] = await measureAlternately(candidates, rounds, measureCandidate);
        const ratio = (first!.rate / second!.rate).toFixed(2);
        rows.push([
          work.title,
          rateAndCpuText(first!),
          rateAndCpuText(second!),
          ratio,
          own ? medianRateText(own, 'rate') : '',
        ]);
      }
      return [rows];
    }),
};
