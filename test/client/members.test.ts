/** The addresses that a client tries while the machines of its cluster are replaced. */
import { expect, it } from 'vitest';
import type { Address } from '../../src/client/address.js';
import { isFound, type Outcome } from '../../src/client/core/discovery.js';
import { Members } from '../../src/client/core/members.js';
import type { Platform, Wire } from '../../src/client/core/platform.js';

interface FakeNode {
  readonly lists: readonly string[];
  readonly applied: number;
  readonly cluster?: string;
}

function wireTo(address: Address, { lists, applied, cluster = 'ours' }: FakeNode): Wire {
  let reply = (_line: Buffer): void => {};
  const lines = [lists.map((host) => ({ address: `${host}:1` })), { cluster, leader: 1, applied }];
  const on: Wire['on'] = (handlers) => {
    reply = handlers.reply;
  };
  const send = (): void => {
    for (const line of lines) queueMicrotask(() => reply(Buffer.from(JSON.stringify(line))));
  };
  return { address, heardMs: 0, on, send, pause() {}, resume() {}, close() {} };
}

function clientOf(...given: string[]) {
  let running: Readonly<Record<string, FakeNode>> = {};
  const platform: Platform = {
    now: () => 0,
    after: () => ({ cancel() {} }),
    defer: queueMicrotask,
    afterInput: queueMicrotask,
    random: () => 0,
    open: async (address) => {
      const node = running[address.host];
      return node ? wireTo(address, node) : Promise.reject(new Error(`${address.host}: no route`));
    },
  };
  const addresses = given.map((host) => ({ host, port: 1 }));
  const members = new Members({ platform, addresses, staysWithCluster: true });
  /** Searches while these nodes run, and then leaves the node that was found. */
  const reconnect = async (nodes: typeof running): Promise<Outcome> => {
    running = nodes;
    const outcome = await new Promise<Outcome>((done) => members.search(members.addresses, false, done));
    if (isFound(outcome)) members.tryLast(outcome.wire.address);
    return outcome;
  };
  return { members, reconnect, hosts: () => members.addresses.map(({ host }) => host) };
}

const clusterOf = (lists: readonly string[], applied: number) =>
  Object.fromEntries(lists.map((host) => [host, { lists, applied }]));

it('forgets former members, and tries the configured addresses after the current members', async () => {
  const { reconnect, hosts } = clientOf('n0', 'n1');
  for (let first = 0; first <= 36; first++) {
    const lists = [first, first + 1, first + 2].map((id) => `n${id}`);
    expect(isFound(await reconnect(clusterOf(lists, first)))).toBe(true);
  }
  expect([hosts().slice(0, 3).sort(), hosts().slice(3)]).toEqual([
    ['n36', 'n37', 'n38'],
    ['n0', 'n1'],
  ]);
  await reconnect(clusterOf(['n0', 'n38'], 40));
  expect([hosts().slice(0, 2).sort(), hosts().slice(2)]).toEqual([['n0', 'n38'], ['n1']]);
});

it('keeps a configured address that no node lists, as behind a port mapping', async () => {
  const { reconnect, hosts } = clientOf('mapped');
  await reconnect({ mapped: { lists: ['a'], applied: 1 } });
  await reconnect({ mapped: { lists: ['b'], applied: 2 } });
  expect(hosts()).toEqual(['b', 'mapped']);
});

it('ignores the member list of a lagging node', async () => {
  const { reconnect, hosts } = clientOf('a');
  await reconnect(clusterOf(['a', 'new'], 9));
  await reconnect({ a: { lists: ['a', 'old'], applied: 8 } });
  expect(hosts().sort()).toEqual(['a', 'new']);
});

it('does not fail calls because another cluster has taken the address of a former member', async () => {
  const { members, reconnect } = clientOf('a');
  await reconnect(clusterOf(['a', 'b'], 1));
  await reconnect(clusterOf(['b'], 2));
  const other = { lists: [], applied: 0, cluster: 'other' };
  const verdictOf = async (nodes: Record<string, FakeNode>) => {
    const outcome = await reconnect(nodes);
    return isFound(outcome) ? 'found' : members.permanentError(outcome)?.code;
  };
  expect([await verdictOf({ a: other }), await verdictOf({ b: other })]).toEqual([undefined, 'cluster-changed']);
});
