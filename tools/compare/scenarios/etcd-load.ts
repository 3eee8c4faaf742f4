/** Builds and runs etcd-load.go, and measures it like any other load. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { type Service, withDirectory } from '../../../src/apps/bench/program.js';
import { packageFile } from '../../../src/shared/env/package-files.js';
import { cpuMicros } from '../cpu.js';
import type { Medians } from '../results.js';
import { figure, medianRateText } from '../text.js';

const run = promisify(execFile);
const fileOf = (path: string): string => fileURLToPath(packageFile(path));

interface Load {
  readonly operations: number;
  readonly seconds: number;
}

export interface Candidate {
  readonly title: string;
  readonly service: Service;
  load(): Promise<Load>;
}

type EtcdLoad = (call: string, clients: number, seconds: number, ports: readonly number[]) => Promise<Load>;

export const withEtcdLoad = <R>(work: (load: EtcdLoad) => Promise<R>): Promise<R> =>
  withDirectory(async (directory) => {
    const program = join(directory, 'load');
    await run(fileOf('test/node/etcd/build-go'), [fileOf('tools/compare/scenarios/etcd-load.go'), program]);
    return work(async (call, clients, seconds, ports) => {
      const args = [call, `${clients}`, `${seconds}s`, ...ports.map((port) => `127.0.0.1:${port}`)];
      return JSON.parse((await run(program, args)).stdout);
    });
  });

export async function measureCandidate({ service, load }: Candidate) {
  const before = cpuMicros(service.pids) ?? Number.NaN;
  const { operations, seconds } = await load();
  return { rate: operations / seconds, cpu: ((cpuMicros(service.pids) ?? Number.NaN) - before) / operations };
}

export const rateAndCpuText = (medians: Medians<'rate' | 'cpu'>): string =>
  `${medianRateText(medians, 'rate')}, ${figure(medians.cpu)} µs`;
