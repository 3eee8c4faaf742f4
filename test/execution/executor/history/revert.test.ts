/** REVERT: what it restores, what it leaves alone, and what it refuses. */
import { expect, it } from 'vitest';
import { connect, scene } from './support.js';

const id = 'a'.repeat(24);

it('restores values and deadlines as one change of its user, and can itself be reverted', async () => {
  const { ask, pipeline, revision, changes, stateAt, expectAgreement } = await scene();
  await ask('SET h/same 1', 'SET h/changed 1 EX 1000', 'SET h/deleted 1', 'SET h/back 1', 'SET h/type 1');
  const start = await revision();
  await ask('SET h/changed 2', 'DEL h/deleted h/type', 'SET h/new 1', 'SET h/back 2', 'SET h/back 1', 'SET h/type 2');
  const end = await revision();
  expect(await ask('ACL SETUSER ann on >secret allkeys +@all', 'AUTH ann secret', `REVERT h/ h0 ${start}`)).toBe(4);
  const made = await changes(end);
  expect(new Set(made.map(({ revision, author }) => `${revision} ${author}`)).size).toBe(1);
  expect(made[0]!.author).toBe('ann');
  expect(await stateAt(await revision())).toEqual(await stateAt(start));
  expect(await pipeline('TTL h/changed', `REVERT h/ h0 ${start}`)).toEqual([1000, 0]);
  expect(await ask(`REVERT h/ h/t ${end}`)).toBe(3);
  await expectAgreement();
});

it('restores a deadline if nothing else has changed', async () => {
  const { ask, pipeline, revision } = await scene();
  await ask('SET h/a 1', 'SET h/b 1 EX 1000');
  const start = await revision();
  await ask('EXPIRE h/a 50', 'PERSIST h/b');
  expect(await pipeline(`REVERT h/ h0 ${start}`, 'TTL h/a', 'TTL h/b')).toEqual([2, -1, 1000]);
});

it('deletes a key whose old deadline has passed, as its diff says', async () => {
  const { cluster, ask, revision, diff } = await scene();
  await ask('SET h/a old PX 500');
  const start = await revision();
  await ask('SET h/a new');
  await cluster.sleep(1_000);
  expect(await diff(start)).toMatchObject([{ key: 'h/a', previous: 'old', value: 'new', revert: 'delete' }]);
  expect(await ask(`REVERT h/ h0 ${start}`, 'EXISTS h/a')).toBe(0);
});

it.each(['RELEASE', 'FLUSHDB'])('leaves locks and leased keys alone, also after a %s', async (ending) => {
  const { ask, revision, diff } = await scene();
  await ask(`LEASE h/gone 1 ${id} 90000`, `LEASE h/changed 1 ${id} 90000`, `RENEW ${id} 90000 h/gone`);
  await ask(`ACQUIRE h/old ${id} 90000`, 'SET h/plain 1');
  const start = await revision();
  await ask(ending === 'RELEASE' ? `RELEASE ${id} h/gone h/old` : ending, 'SET h/plain 2');
  await ask(`LEASE h/changed 2 ${id} 90000`, `LEASE h/new 1 ${id} 90000`, `ACQUIRE h/lock ${id} 90000`);
  const shown = await revision();
  expect((await diff(start)).map(({ key, revert }) => `${key} ${revert}`)).toEqual([
    'h/changed skip',
    'h/gone skip',
    'h/new skip',
    'h/plain set',
  ]);
  await ask(`RENEW ${id} 90000 h/changed`, `LEASE h/later 1 ${id} 90000`);
  expect(await ask(`REVERT h/ h0 ${start} IFUNCHANGED ${shown}`)).toBe(1);
  expect(await ask('MGET h/changed h/gone h/new h/plain')).toEqual(['2', null, '1', '1']);
  expect(await ask(`RENEW ${id} 90000 h/changed h/new h/lock h/old`)).toBe(3);
});

it('fails if a key has changed since the diff, and does nothing', async () => {
  const { cluster, ask, revision } = await scene();
  const start = await revision();
  await ask('SET h/a 1');
  const shown = await revision();
  await ask('SET h/b 1');
  const command = `REVERT h/ h0 ${start} IFUNCHANGED ${shown}`;
  expect(await cluster.ask(cluster.node(2), command)).toMatch(
    /^ERR conflict this range has changed since revision \d+, at "h\/b"/,
  );
  expect(await ask('EXISTS h/a h/b')).toBe(2);
  expect(await ask(`REVERT h/a h/b ${start} IFUNCHANGED ${shown}`)).toBe(1);
});

it('fails for a change between IFUNCHANGED and a later revision to restore', async () => {
  const { ask, revision } = await scene();
  const shown = await revision();
  await ask('SET h/a 1');
  expect(await ask(`REVERT h/ h0 ${await revision()} IFUNCHANGED ${shown}`)).toMatch(/^ERR conflict .* at "h\/a"/);
});

it('refuses contents that are not kept, and does nothing', async () => {
  const { ask, revision, diff } = await scene();
  await ask('HSET h/z f 1');
  const start = await revision();
  await ask('SET h/a 1', 'HSET h/z f 2');
  expect((await diff(start))[1]).toMatchObject({ previous: ['hash'], value: ['hash'], revert: 'refuse' });
  expect(await ask(`REVERT h/ h0 ${start}`)).toMatch(/"h\/z" was a collection .* nothing was done/);
  expect(await ask('GET h/a')).toBe('1');
});

it('leaves a collection that was absent then, also while it changes, and so does the undo', async () => {
  const { ask, revision, diff } = await scene();
  await ask('SET h/a good');
  const start = await revision();
  await ask('SET h/a bad', 'XADD h/stream * f 1');
  const shown = await revision();
  expect((await diff(start))[1]).toMatchObject({ key: 'h/stream', revert: 'skip', reason: 'irreversible' });
  expect(await ask('XADD h/stream * f 2', `REVERT h/ h0 ${start} IFUNCHANGED ${shown}`)).toBe(1);
  expect(await ask(`REVERT h/ h0 ${shown} SKIPUNKEPT`)).toBe(1);
  expect([await ask('GET h/a'), await ask('XLEN h/stream')]).toEqual(['bad', 2]);
});

it('refuses to replace a collection by the string that it was, and names it', async () => {
  const { ask, revision } = await scene();
  await ask('SET h/z text');
  const start = await revision();
  await ask('SET h/a 1', 'DEL h/z', 'HSET h/z f 1');
  expect(await ask(`REVERT h/ h0 ${start}`)).toMatch(/"h\/z" is a collection .* nothing was done/);
  expect(await ask('EXISTS h/a h/z')).toBe(2);
});

it('leaves a renewed key whose old deadline has passed', async () => {
  const { cluster, ask, revision, diff } = await scene();
  await ask('SET h/session ann PX 500');
  const start = await revision();
  await ask('EXPIRE h/session 1000');
  await cluster.sleep(1_000);
  expect(await diff(start)).toMatchObject([{ revert: 'skip', reason: 'renewed', previousTtlMs: 0 }]);
  expect(await ask(`REVERT h/ h0 ${start}`, 'TTL h/session')).toBeGreaterThan(990);
});

it('fails if a lease has ended since the diff, which showed its key as left alone', async () => {
  const { ask, revision } = await scene();
  await ask('SET h/a plain');
  const start = await revision();
  await ask('DEL h/a', `LEASE h/a 1 ${id} 90000`);
  const shown = await revision();
  expect(await ask(`RELEASE ${id} h/a`, `REVERT h/ h0 ${start} IFUNCHANGED ${shown}`)).toMatch(/^ERR conflict/);
});

it('reverts a table with indexes only as a whole', async () => {
  const { ask, revision } = await scene();
  await ask('SET h/t#catalog {"format":1,"indexes":[{"token":"x"}]}', 'SET h/u#catalog {"format":1,"indexes":[]}');
  const start = await revision();
  await ask('MSET h/t#r/1 {} h/t#i/x/0#s1# 1 h/u#r/1 {} h/v#r/1 {}');
  expect(await ask(`REVERT h/t#r/ h/t#r0 ${start}`)).toMatch(/belongs to a table .* Revert the prefix "h\/t#"/);
  expect(await ask(`REVERT h/u#r/ h/w ${start}`)).toBe(2);
  expect(await ask(`REVERT h/t# h/t$ ${start}`)).toBe(2);
});

it('does not bring back the catalog of a deleted table without its records', async () => {
  const { ask, revision } = await scene();
  await ask('SET h/t#catalog {"format":1,"indexes":[{"token":"x"}]}', 'MSET h/t#r/1 {} h/t#i/x/0#s1# 1');
  const start = await revision();
  await ask('DEL h/t#catalog h/t#r/1 h/t#i/x/0#s1#');
  expect(await ask(`REVERT h/t# h/t#r ${start}`)).toMatch(/belongs to a table/);
});

it.each(['REVERT', 'FLUSHALL'])('%s of 12,000 keys is atomic beside a writer of the same keys', async (verb) => {
  const { cluster, ask, revision, changes, stateAt, expectAgreement } = await scene();
  const fill = (value: string) => ask(['MSET', ...Array.from({ length: 12_000 }, (_, i) => [`h/${i}`, value]).flat()]);
  await fill('old');
  const start = await revision();
  await fill('new');
  const filled = await revision();
  const writer = cluster.client(cluster.node(2));
  const replies = new Set<string | undefined>();
  let [count, isDone] = [0, false];
  const write = (): void =>
    writer.send(`SET h/n${count++} 1`, (reply) => {
      replies.add(reply);
      if (!isDone) write();
    });
  write();
  await connect(cluster, 2).ask(verb === 'REVERT' ? `REVERT h/ h0 ${start}` : verb);
  isDone = true;
  await cluster.until(() => writer.waiting === 0);
  expect(replies).toEqual(new Set(['OK']));
  const made = (await changes(filled)).find(({ key }) => key === 'h/0')!;
  expect(await stateAt(made.revision)).toEqual(verb === 'REVERT' ? await stateAt(start) : {});
  expect(await ask(`REVERT h/ h/n ${filled}`)).toBe(12_000);
  await expectAgreement();
});

it('takes effect once if it is sent again with its sequence', async () => {
  const { cluster, ask, revision } = await scene();
  const start = await revision();
  const client = cluster.client(cluster.node(2));
  await ask('SET h/a 1');
  await client.ask('SESSION');
  expect(await client.ask(`SEQ 1 REVERT h/ h0 ${start}`)).toBe('(integer) 1');
  await ask('MSET h/a 2 h/b 2');
  expect(await client.ask(`SEQ 1 REVERT h/ h0 ${start}`)).toBe('(integer) 1');
  expect(await ask('GET h/a')).toBe('2');
});

it('restores a string of 2 MiB under the longest key, which a long script can read too', async () => {
  const { ask, revision } = await scene();
  const [key, value] = ['h/'.padEnd(16_384, '\0'), 'v'.repeat(2 * 1024 ** 2)];
  await ask(['SET', key, value]);
  const start = await revision();
  await ask(['SET', key, 'short']);
  expect(await ask(`REVERT h/ h0 ${start}`)).toBe(1);
  expect(await ask(['EVAL', "for i = 1, 3e6 do end return #redis.call('GET', KEYS[1])", '1', key])).toBe(value.length);
});
