/** The real environment, on which every node runs outside the simulation. */
import { machine, release, totalmem, type } from 'node:os';
import type { Env, ProcessUsage } from './env.js';
import { residentBytes } from './memory.js';
import { systemNames } from './names.js';
import { realDisk } from './real-disk.js';
import { realNetwork } from './real-network.js';
import { realSecrets } from './real-secrets.js';
import { realThreads } from './real-threads.js';
import { realClock, realRandom, realTimers } from './real-time.js';
import type { RealTls } from './tls/real-tls.js';

function usage(): ProcessUsage {
  const { user, system } = process.cpuUsage();
  return {
    pid: process.pid,
    os: `${type()} ${release()} ${machine()}`,
    userSeconds: user / 1e6,
    systemSeconds: system / 1e6,
    residentBytes: residentBytes(),
    machineBytes: totalmem(),
  };
}

/**
 * The clock, timers, randomness, sockets and files of this process. It has no state, so several instances may exist.
 * `memoryBytes` sets a memory limit below that of the machine or container.
 */
export function realEnv(tls?: RealTls, memoryBytes?: number): Env {
  const network = realNetwork(systemNames, tls);
  return {
    clock: realClock,
    timers: realTimers,
    random: realRandom,
    secrets: realSecrets,
    network,
    disk: realDisk(),
    threads: realThreads(memoryBytes),
    usage,
  };
}
