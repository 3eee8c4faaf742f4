/** Hosts in network namespaces of their own, joined by a bridge in the private namespace of this process. */
import { expect } from 'vitest';
import { createNamespace, type Namespace, run } from './namespace.js';

export interface Host extends Namespace {
  readonly ip: string;
}

export async function createHosts(count: number): Promise<Host[]> {
  // A new namespace has no link that is up, not even loopback.
  expect(run('ip', 'link', 'show', 'up'), "the bridge must stay out of the machine's network").toBe('');
  run('ip', 'link', 'set', 'lo', 'up');
  run('ip', 'link', 'add', 'name', 'switch', 'up', 'type', 'bridge');
  run('ip', 'address', 'add', '192.0.2.254/24', 'dev', 'switch');
  const hosts: Host[] = [];
  for (let id = 1; id <= count; id++) {
    const host = { ...(await createNamespace('--net')), ip: `192.0.2.${id}` };
    run('ip', 'link', 'add', `port${id}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', host.pid);
    run('ip', 'link', 'set', `port${id}`, 'master', 'switch', 'up');
    host.run('ip', 'address', 'add', `${host.ip}/24`, 'dev', 'eth0');
    for (const link of ['lo', 'eth0']) host.run('ip', 'link', 'set', link, 'up');
    host.run('nft', 'add table ip cuts { chain input { type filter hook input priority 0; }; }');
    hosts.push(host);
  }
  return hosts;
}

/** Drops packets at the receivers, so that the senders get no error. */
export function drop(senders: readonly Host[], receivers: readonly Host[], percent = 100): void {
  const match = `ip saddr { ${senders.map(({ ip }) => ip).join(', ')} } numgen random mod 100 <= ${percent - 1}`;
  for (const host of receivers) host.run('nft', `add rule ip cuts input ${match} counter drop`);
}

/** Removes the rules of a host, and returns how many packets they have dropped. */
export function heal(host: Host): number {
  const counters = host.run('nft', 'list chain ip cuts input').match(/(?<=packets )\d+/g) ?? [];
  host.run('nft', 'flush chain ip cuts input');
  return counters.map(Number).reduce((sum, count) => sum + count, 0);
}
