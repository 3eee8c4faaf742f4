/** etcd's API on our nodes beside etcd itself, with etcd's Go client, and our own protocol on the same nodes. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { runLoadProcesses } from '../../../src/apps/bench/load-process.js';
import { freePorts } from '../../../src/apps/bench/local-cluster.js';
import { type Service, withDirectory } from '../../../src/apps/bench/program.js';
import { packageFile } from '../../../src/shared/env/package-files.js';
import { cpuMicros } from '../cpu.js';
import { loadOf } from '../measure.js';
import { figure, medianRateText } from '../text.js';
import { administer, measureAlternately, type Scenario } from './scenario.js';

const clients = 100;
const run = promisify(execFile);
const fileOf = (path: string): string => fileURLToPath(packageFile(path));

/** The warm-up fills this, so that the figures include trimming. */
const maxBytes = 8 * 1024 ** 2;

interface Candidate {
  readonly title: string;
  readonly service: Service;
  load(): Promise<{ readonly operations: number; readonly seconds: number }>;
}

async function measureOne({ service, load }: Candidate) {
  const before = cpuMicros(service.pids) ?? Number.NaN;
  const { operations, seconds } = await load();
  return { rate: operations / seconds, cpu: ((cpuMicros(service.pids) ?? Number.NaN) - before) / operations };
}

export const etcdApi: Scenario = {
  name: 'etcd-api',
  title: "etcd's API",
  programs: ['etcd'],
  measure: (fleet, { rounds, seconds }) =>
    withDirectory(async (directory) => {
      const program = join(directory, 'load');
      await run(fileOf('test/node/etcd/build-go'), [fileOf('tools/compare/scenarios/etcd-load.go'), program]);
      const ports = await freePorts(3);
      const ours = await fleet.withFlags('three', (member) => ['--etcd-port', `${ports[member]}`]);
      await administer(ours.targets[0]!, { request: 'history', action: 'add', maxBytes });
      const etcd = (await fleet.get('etcd')).service;
      const etcdPorts = etcd.targets.map(({ port }) => port);

      const withGo = (call: string, name: string, service: Service, at: readonly number[]): Candidate => ({
        title: `${call}, ${name}`,
        service,
        async load() {
          const args = [call, `${clients}`, `${seconds}s`, ...at.map((port) => `127.0.0.1:${port}`)];
          return JSON.parse((await run(program, args)).stdout);
        },
      });
      const withOwnProtocol = (command: 'SET' | 'GET'): Candidate => ({
        title: command,
        service: ours,
        async load() {
          const result = await runLoadProcesses(loadOf('three', ours, { command, clients }, { seconds }), 1);
          if (result.errors > 0) throw new Error(`${result.errors} requests have failed`);
          return result;
        },
      });

      const rows = [[`${clients} clients`, 'Distributed', 'etcd, 3 nodes', 'ratio', 'our own protocol']];
      for (const [call, command] of [['put', 'SET'], ['get', 'GET'], ['txn']] as const) {
        const candidates = [withGo(call, 'Distributed', ours, ports), withGo(call, 'etcd', etcd, etcdPorts)];
        if (command) candidates.push(withOwnProtocol(command));
        const [first, second, own] = await measureAlternately(candidates, rounds, measureOne);
        const text = (one: typeof first) => `${medianRateText(one!, 'rate')}, ${figure(one!.cpu)} µs`;
        const ratio = (first!.rate / second!.rate).toFixed(2);
        rows.push([call, text(first), text(second), ratio, own ? medianRateText(own, 'rate') : '']);
      }
      return [rows];
    }),
};
