/** Pages in every combination of 0.10, which lacks FOLLOW, and this release as client, node and leader. */
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import * as current from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { unpack } from '../../support/released.js';
import { root } from '../../support/sources.js';
import { collect } from '../coordination/support.js';
import { together } from '../transactions/support.js';
import { clean, idsOf, type User, Users, userOf } from './support.js';

const directory = temporaryDirectory();
const old = join(directory, '0.10');

beforeAll(() => {
  unpack('0.10', 'program', old);
  symlinkSync(join(root, 'node_modules'), join(old, 'node_modules'));
});

afterAll(() => removeDirectory(directory));

function open({ connect, defineTable, unchecked }: typeof current, address: string) {
  const db = connect(address, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  const indexes = { byTeam: ['team', 'score'] } as const;
  return db.table(defineTable('users', { schema: unchecked<User>(), unique: { email: ['email'] }, indexes }));
}

/** Reads only records that do not change. */
async function pagesOf(users: ReturnType<typeof open>) {
  const query = { where: { team: 't0' }, limit: 6 };
  const first = await users.page('byTeam', query);
  return Promise.all([
    first,
    users.page('byTeam', { ...query, after: first.next }),
    users.page('byTeam', { ...query, range: { score: { lt: 25 } }, reverse: true }),
    users.page('id', { limit: 1 }),
    users.getBy('email', { email: '3@example.com' }),
    users.getBy('email', { email: 'nobody' }),
  ]);
}

it.each([
  ['0.10', [1]],
  ['this release', [2, 3]],
])('old and new clients get the same pages on all nodes when a leader of %s is killed', async (_, oldIds) => {
  const program = join(old, 'dist/cli/main.js');
  const cluster = await Cluster.start({ size: 3, each: async (id) => (oldIds.includes(id) ? { program } : {}) });
  onTestFinished(() => cluster.stop());
  await until('node 1 to lead', hangMs, async () => {
    const leader = await cluster.leader();
    if (leader.id !== 1) await runProgram(['cluster', 'transfer', '1', '--at', leader.address]);
    return leader.id === 1;
  });
  const released: typeof current = await import(pathToFileURL(join(old, 'dist/client/client.js')).href);
  const tables = cluster.nodes.flatMap(({ address }) => [open(released, address), open(current, address)]);
  for (let n = 0; n < 30; n++) await tables[n % tables.length]!.insert({ ...userOf(n), note: '"é\n😀' });
  const expected = await pagesOf(tables[0]!);
  expect(expected[1].items.map(({ score }) => score)).toEqual([18, 21, 24, 27]);

  const rounds = tables.map(() => 0);
  let isDone = false;
  const readers = together(2 * tables.length, async (caller) => {
    while (!isDone) expect(await pagesOf(tables[caller % tables.length]!)).toEqual(expected);
  });
  const writers = together(tables.length, async (at) => {
    for (; !isDone; rounds[at]!++) {
      const moved = await tables[at]!.update(`u${3 * at + 1}`, { score: (7 * rounds[at]!) % 30 });
      const { items } = await tables[at]!.page('byTeam', { where: { team: 't1' } });
      const scores = items.map(({ score }) => score!);
      expect(items).toContainEqual(moved);
      expect([new Set(items.map(({ id }) => id)).size, scores]).toEqual([10, scores.toSorted((a, b) => a - b)]);
    }
  });
  const moreRounds = (from = [...rounds]) => until('pages', hangMs, () => rounds.every((n, at) => n > from[at]! + 10));
  const failOver = async () => {
    await moreRounds();
    await cluster.node(1).kill();
    await moreRounds();
    isDone = true;
  };
  await Promise.all([readers, writers, failOver()]);
  expect(await tables[0]!.verify()).toEqual(clean(30));
});

it("on nodes of 0.10, a user with only the table's prefix has all calls, through an import and a failover", async () => {
  const cluster = await Cluster.start({ size: 3, program: join(old, 'dist/cli/main.js') });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  const password = 'an example password';
  const added = await runProgram(['user', 'add', 'app', '--keys', 'app/users#', '--at', leader.address], {
    input: `${password}\n`,
  });
  expect(added).toMatchObject({ code: 0 });
  const db = current.connect(leader.address, { user: 'app', password, timeoutMs: hangMs });
  onTestFinished(() => db.close());
  await expect(db.get('other')).rejects.toMatchObject({ code: 'denied' });
  const [users, where] = [db.table(Users), { team: 't0' }];
  const { items: pages } = collect(users.live('byTeam', { where, reverse: true, limit: 2 }));
  const shows = (ids: string) => until(ids, hangMs, () => pages.length > 0 && `${idsOf(pages.at(-1)!)}` === ids);
  const results = await together(100, (n) => users.upsert('email', { ...userOf(0), id: `a${n}` }, { note: n }));
  expect(results.filter(({ inserted }) => inserted)).toHaveLength(1);
  await shows(results[0]!.record.id);

  const file = join(directory, 'users.jsonl');
  writeFileSync(file, Array.from({ length: 3_000 }, (_, n) => JSON.stringify(userOf(n + 1))).join('\n'));
  expect(await runProgram(['table', 'import', 'app/users', file, '--at', leader.address])).toMatchObject({ code: 0 });
  await shows('u3000,u2997');
  await leader.kill();
  expect([await users.count('byTeam', { where }), await users.getMany(['u3'])]).toEqual([1_001, [userOf(3)]]);
  expect(await users.deleteMany('byTeam', { where, range: { score: { gt: 6 } } })).toBe(998);
  await shows('u6,u3');
  expect(await db.transaction((tx) => tx.table(Users).count('id'))).toBe(2_003);
});

it.each([
  ['0.10', { program: join(old, 'dist/cli/main.js') }],
  ['this release', {}],
])('anyOf and offset equal a sorted model on nodes of %s, beside writes and through a failover', async (_, options) => {
  const cluster = await Cluster.start({ size: 3, ...options });
  onTestFinished(() => cluster.stop());
  const leader = await cluster.leader();
  const users = open(current, leader.address);
  const model = await together(60, (n) => users.insert(userOf(n)));
  const matching = model.filter(({ team }) => team !== 't2').map(({ id }) => id);
  const anyOf = { team: ['t1', 't0', 'none'] };
  let rounds = 0;
  let isDone = false;
  // Without one snapshot, a record that moves between two branches would appear twice or not at all.
  const writer = async () => {
    for (let n = 0; !isDone; n++) await users.update(matching[n % 7]!, { team: `t${n % 2}` });
  };
  const readers = together(4, async (caller) => {
    const reverse = caller % 2 === 1;
    const sorted = reverse ? matching.toReversed() : matching;
    for (; !isDone; rounds++) {
      const offset = rounds % 45;
      const page = await users.page('byTeam', { anyOf, reverse, offset, limit: 7 });
      expect(idsOf(page)).toEqual(sorted.slice(offset, offset + 7));
      expect(await users.count('byTeam', { anyOf })).toBe(40);
      expect(idsOf(await users.page('id', { offset }))).toEqual(idsOf({ items: model }).sort().slice(offset));
      if (page.next)
        expect(idsOf(await users.page('byTeam', { anyOf, reverse, after: page.next }))).toEqual(
          sorted.slice(offset + 7),
        );
    }
  });
  const moreRounds = (from = rounds) => until('pages', hangMs, () => rounds > from + 50);
  const failOver = async () => {
    await moreRounds();
    await leader.kill();
    await moreRounds();
    isDone = true;
  };
  await Promise.all([readers, writer(), failOver()]);
});
