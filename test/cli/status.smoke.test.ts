import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { runStatus } from '../../src/cli/admin/status.js';
import { parseAddress } from '../../src/client/address.js';
import { FakeNode } from './fake-node.js';

const nodes: FakeNode[] = [];
afterEach(() => {
  for (const node of nodes.splice(0)) node.kill();
});

const status = (id: number, stateHash = '00000000000000aa', applied = 42, leader: number | null = 1) =>
  JSON.stringify({
    id,
    role: leader === id ? 'leader' : 'follower',
    term: 3,
    leader,
    commit: 42,
    applied,
    keys: 17,
    stateHash,
    store: 'wasm',
    release: '0.12.0',
    memory: { logical: 1_000, limit: 2_147_483_648, used: 1_572_864, level: 'ok' },
    disk: { full: false, majorityFull: false },
    members: [],
    version: { active: 13 },
  });

/** Three members with these answers to STATUS. */
async function cluster(answers: readonly string[]): Promise<FakeNode[]> {
  const members: FakeNode[] = [];
  for (const answer of answers) {
    const node = await new FakeNode().start();
    node.script = (line) => (line === 'STATUS' ? answer : undefined);
    members.push(node);
  }
  for (const node of members) node.members = members;
  nodes.push(...members);
  return members;
}

async function show(members: readonly FakeNode[], json = false) {
  let out = '';
  const told: string[] = [];
  const addresses = members.map((node) => parseAddress(node.address));
  const code = await runStatus(
    addresses,
    json,
    (text) => {
      out += text;
    },
    (text) => told.push(text),
  );
  return { code, out, told };
}

describe('distributed status', () => {
  it('shows each member in a row, even one that does not answer', async () => {
    const members = await cluster([status(1), status(2), status(3)]);
    members[2]!.kill();
    const { code, out, told } = await show([members[0]!]);
    const width = Math.max(...members.map((node) => node.address.length));
    expect(out.split('\n')).toEqual([
      `id  ${'address'.padEnd(width)}  role         term  leader  commit  applied  keys  state hash        store               data   memory  release`,
      ` 1  ${members[0]!.address.padEnd(width)}  leader          3       1      42       42    17  00000000000000aa  wasm   1000 B of 2.0 GiB  1.5 MiB  0.12.0`,
      ` 2  ${members[1]!.address.padEnd(width)}  follower        3       1      42       42    17  00000000000000aa  wasm   1000 B of 2.0 GiB  1.5 MiB  0.12.0`,
      ` 3  ${members[2]!.address.padEnd(width)}  unreachable`,
      '',
    ]);
    const told3 = `node 3 does not answer: ${members[2]!.address}: connection refused`;
    expect({ code, told }).toEqual({ code: 0, told: [told3] });
  });

  it.each([
    [
      [{ memory: { logical: 900, limit: 1_000, used: 0, level: 'near' } }],
      /^the memory limit is near: .* 90 % .*cluster memory-limit/,
    ],
    [
      [{ memory: { logical: 1_020, limit: 1_000, used: 0, level: 'full' } }],
      /^the memory limit is reached: .* 102 % .*delete keys/,
    ],
    [[{}, { memory: { logical: 700, limit: 1_000, used: 0, level: 'full' } }], /^the memory limit is reached: /],
    [
      [{ disk: { full: true, majorityFull: true } }],
      /^the disk of node 1 is full, and writes .* refused; free some space/,
    ],
    [
      [{ disk: { full: false, majorityFull: false } }, { disk: { full: true, majorityFull: false } }],
      /^the disk of node 2 is full, and the other members still accept writes; free/,
    ],
  ])('prints one resource shortage warning for the whole cluster: %j', async (fields, warning) => {
    const members = await cluster(fields.map((own, i) => JSON.stringify({ ...JSON.parse(status(i + 1)), ...own })));
    expect(await show(members)).toMatchObject({ code: 0, told: [expect.stringMatching(warning)] });
  });

  it.each([true, false])('warns of a restored node only while it does not serve: %s', async (tentative) => {
    const members = await cluster([status(1)]);
    const { script } = members[0]!;
    members[0]!.script = (line) => (line.includes('"status"') ? JSON.stringify({ tentative }) : script(line));
    const told = tentative ? [expect.stringMatching(/^node 1 was restored, .* empty data directories$/)] : [];
    expect(await show(members)).toMatchObject({ code: 0, told });
  });

  it('says when members run different releases', async () => {
    const members = await cluster([status(1), status(2).replace('0.12.0', '0.13.0')]);
    const told = [expect.stringContaining('different releases (node 1: 0.12.0, node 2: 0.13.0)')];
    expect(await show(members)).toMatchObject({ code: 0, told });
  });

  it('prints all answers as JSON', async () => {
    const members = await cluster([status(1), status(2)]);
    const { code, out } = await show([members[1]!], true);
    expect(code).toBe(0);
    expect(JSON.parse(out)).toEqual({
      members: members.map((node, i) => ({
        id: i + 1,
        address: node.address,
        voter: true,
        reachable: true,
        status: JSON.parse(status(i + 1)),
      })),
    });
  });

  it('allows more time for the login at the first node than for a STATUS reply', async () => {
    const [node] = await cluster([status(1)]);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    node!.script = (line) => {
      if (!line.startsWith('AUTH')) return line === 'STATUS' ? status(1) : undefined;
      vi.advanceTimersByTime(9_000);
      return 'OK';
    };
    const address = { ...parseAddress(node!.address), user: 'ann', password: 'secret' };
    const told: string[] = [];
    const code = await runStatus(
      [address],
      true,
      () => {},
      (text) => told.push(text),
    );
    expect({ code, told }).toEqual({ code: 0, told: [] });
  });

  it('asks the next address if one does not answer', async () => {
    const members = await cluster([status(1), status(2)]);
    members[0]!.kill();
    const { code, out } = await show(members);
    expect(code).toBe(0);
    expect(out).toContain('unreachable');
    expect(out).toContain('follower');
  });

  it('tries the next address if a node belongs to no cluster yet', async () => {
    const [first, ...members] = await cluster([status(1, undefined, 0, null), status(1), status(2)]);
    const alone = JSON.stringify([{ id: 3, address: first!.address, voter: false }]);
    first!.script = (line) => (line === 'MEMBERS' ? alone : status(3, undefined, 0, null));
    for (const member of members) member.members = members;
    const { code, out } = await show([first!, ...members]);
    expect(code).toBe(0);
    expect(out).toContain(members[1]!.address);
    expect(out).not.toContain(first!.address);
    expect((await show([first!])).out).toContain(first!.address);
  });

  it('exits with 1, and says so, if no node answers', async () => {
    const members = await cluster([status(1)]);
    members[0]!.kill();
    expect(await show(members)).toEqual({
      code: 1,
      out: '',
      told: [`no node answers: ${members[0]!.address}: connection refused`],
    });
  });

  it('exits with 1, and says so, if there is no leader: a majority is dead, or no node wins an election', async () => {
    const members = await cluster([status(1, undefined, 42, null), status(2), status(3)]);
    members[1]!.kill();
    members[2]!.kill();
    const lonely = await show([members[0]!]);
    expect(lonely.code).toBe(1);
    expect(lonely.told.at(-1)).toBe('no leader: 1 of 3 members reachable, and a majority is 2');
    const electing = await show(await cluster([1, 2, 3].map((id) => status(id, undefined, 42, null))));
    expect({ code: electing.code, told: electing.told }).toEqual({
      code: 1,
      told: ['no leader at present: none of the members that answer knows of one'],
    });
  });

  const leaderless = (id: number, fields = {}) =>
    JSON.stringify({ ...JSON.parse(status(id, undefined, 42, null)), cluster: 'c1', ...fields });
  const empty = (id: number) => leaderless(id, { cluster: null, term: 0, applied: 0 });

  it('names an empty member that costs the majority, also if that member is asked first', async () => {
    const members = await cluster([empty(1), leaderless(2)]);
    members[0]!.members = [members[0]!];
    const { code, out, told } = await show(members);
    expect(out).toMatch(/\n 1 +\S+ +empty .*\n 2 +\S+ +follower /);
    const text = /^no leader: 1 of 2 .* majority is 2; the data directory of node 1 is empty; .* recover --data-dir/;
    expect({ code, told }).toEqual({ code: 1, told: [expect.stringMatching(text)] });
  });

  it('advises no recovery while the members that are down can restore the majority', async () => {
    const members = await cluster([leaderless(1), empty(2), leaderless(3)]);
    members[2]!.kill();
    expect((await show(members)).told.at(-1)).toMatch(/ of node 2 is empty; start node 3$/);
  });

  it('advises no recovery during the bootstrap, and --peers if no node has a cluster', async () => {
    const bootstrapping = await show(await cluster([leaderless(1, { term: 0 }), empty(2)]));
    expect(bootstrapping.told).toEqual([expect.stringMatching(/^no leader at present/)]);
    const waiting = await show(await cluster([empty(1), empty(2)]));
    expect(waiting.told).toEqual([expect.stringMatching(/^no leader: no cluster is known to node 1, 2; .*--peers/)]);
  });

  it('names a member whose capacity is below the memory limit, once it holds enough data for an estimate', async () => {
    const holds = (answer: string, logical: number, capacity: number) =>
      answer.replace('"logical":1000', `"logical":${logical},"capacity":${capacity}`);
    const [data, much, little] = [300 * 1024 ** 2, 3 * 1024 ** 3, 512 * 1024 ** 2];
    const members = await cluster([
      holds(status(1), data, much),
      holds(status(2), data, little),
      holds(status(3), 1_000, little),
    ]);
    const { code, told } = await show([members[0]!]);
    const text = 'node 2 has memory for 512.0 MiB of such data, less than the limit of 2.0 GiB';
    expect({ code, told }).toEqual({ code: 0, told: [text] });
  });

  it('marks the stale leader if two nodes claim to lead', async () => {
    const later = (answer: string) => answer.replace('"term":3', '"term":5');
    const members = await cluster([status(1), later(status(2, undefined, 42, 2)), later(status(3, undefined, 42, 2))]);
    const { code, told } = await show([members[0]!]);
    expect({ code, told }).toEqual({
      code: 0,
      told: ['node 1 is an old leader, of term 3, and steps down soon: node 2 leads since term 5'],
    });
  });

  it('exits with 1, and says so, if nodes that have applied the same entries have different states', async () => {
    const members = await cluster([status(1), status(2, '00000000000000bb')]);
    const { code, told } = await show([members[0]!]);
    expect(code).toBe(1);
    expect(told).toEqual(['nodes 1 and 2 have applied the same entries (42) and differ in their state']);
    const behind = await cluster([status(1), status(2, '00000000000000bb', 41)]);
    expect((await show([behind[0]!])).code).toBe(0);
  });

  it('refuses a server that is not a Distributed node', async () => {
    const members = await cluster([status(1)]);
    members[0]!.script = () => 'HTTP/1.1 400 Bad Request';
    const { code, told } = await show(members);
    expect(code).toBe(1);
    expect(told[0]).toContain('not a node of Distributed');
  });
});

it('warns of a slow member and of one that is cut off, and still exits with 0', async () => {
  const members = [1, 2, 3].map((id) => ({ id, voter: true }));
  const leader = { ...JSON.parse(status(1)), members, slowMembers: [{ id: 2, text: 'node 2 is slow' }] };
  const { code, told } = await show(await cluster([JSON.stringify(leader), status(2), status(3, undefined, 42, null)]));
  expect([code, ...told]).toEqual([
    0,
    'node 3 is cut off: it does not hear from node 1, which leads; the cluster cannot lose another member',
    'node 2 is slow; the cluster cannot lose another member',
  ]);
});
