/** Runs HAProxy with deploy/haproxy.cfg, whose addresses become those of a test. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Cluster, freePort, type NodePlace, until } from '../../support/cluster.js';
import { LineClient } from '../../support/line-client.js';
import { read } from '../../support/sources.js';
import { Process, pathWith } from './programs.js';

export interface Backend {
  readonly address: string;
  readonly httpPort: number;
}

export async function startProxy(
  folder: string,
  port: number,
  nodes: readonly Backend[],
  edit = (config: string) => config,
  { within = [], env }: { within?: readonly string[]; env?: NodeJS.ProcessEnv } = {},
): Promise<Process> {
  const config = edit(read('deploy/haproxy.cfg'))
    .replace(':6379', `:${port}`)
    // No name is left to look up, and the test holds this UDP port.
    .replace('parse-resolv-conf', `nameserver unused 127.0.0.1:${await freePort()}`)
    .replace(/node-(\d):8080 port 9091/g, (_, id) => `${nodes[id - 1]!.address} port ${nodes[id - 1]!.httpPort}`);
  writeFileSync(join(folder, 'haproxy.cfg'), config);
  // With -dW a warning about the configuration is an error.
  return new Process([...within, 'haproxy', '-db', '-dW', '-f', 'haproxy.cfg'], {
    cwd: folder,
    env: { ...env, PATH: pathWith('/usr/sbin') },
  });
}

export const idOf = async (client: LineClient): Promise<number> => JSON.parse(await client.ask('STATUS')).id;

/** Waits until several new connections in a row reach the leader. */
export const preferredLeader = (cluster: Cluster, proxy: Process, port: number): Promise<NodePlace> =>
  until('the proxy prefers the leader', 60_000, async () => {
    if (proxy.code !== undefined) throw new Error(proxy.log);
    const leader = await cluster.leader();
    for (let i = 0; i < 4; i++) {
      const client = await LineClient.connect(port, 5_000);
      if ((await idOf(client).finally(() => client.close())) !== leader.id) return false;
    }
    return leader;
  });
