/** Users, their passwords and permissions, on the nodes of a simulated cluster. */
import { beforeAll, describe, expect, it, vi } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { versions } from '../../../../src/core/store/store.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { all, overwrite, told } from '../../../support/snapshots.js';

/** Sends lines on one connection, one after the other. */
async function talk(client: SimClient, ...lines: readonly string[]): Promise<(string | undefined)[]> {
  const replies: (string | undefined)[] = [];
  for (const line of lines) replies.push(await client.ask(line));
  return replies;
}

async function started(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  while (!(await cluster.ask(cluster.node(1), 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
    await cluster.sleep(50);
  return cluster;
}

describe('a cluster with users', () => {
  let cluster: SimCluster;
  let [one, two, three] = [] as unknown as [SimNode, SimNode, SimNode];
  let admin: SimClient;

  beforeAll(async () => {
    cluster = await started('users');
    [one, two, three] = cluster.nodes as [SimNode, SimNode, SimNode];
    admin = cluster.client(two, 'resp');
  });

  it('allows everything by default', async () => {
    expect(await talk(admin, 'ACL WHOAMI', 'ACL LIST', 'SET a 1')).toEqual([
      '"default"',
      '["\\"user default on nopass ~* &* +@all\\""]',
      'OK',
    ]);
  });

  it("enforces a user's permissions on both protocols and every node", async () => {
    expect(await talk(admin, 'ACL SETUSER app on >secret ~app:* %R~shared:* +@all -@admin')).toEqual(['OK']);
    const lines = [
      'SET app:a 1',
      'GET app:a',
      'GET other',
      'SET shared:a 1',
      'GET shared:a',
      'MGET app:a a',
      'KEYS app:',
      'KEYS',
      'COUNT a',
      'RANGE app: b',
    ];
    const denied = 'ERR denied this user may not do that with one of the keys';
    const unlisted =
      'ERR denied this user may not read all of these keys; list those of a prefix that it may read, such as KEYS app:';
    const client = cluster.client(one);
    expect(await talk(client, 'AUTH app wrong', 'AUTH app secret', ...lines)).toEqual([
      'ERR denied user or password are wrong, or the user is turned off',
      'OK',
      'OK',
      '"1"',
      denied,
      denied,
      '(nil)',
      denied,
      '["app:a"]',
      unlisted,
      unlisted,
      unlisted,
    ]);
    const redis = cluster.client(three, 'resp');
    expect(
      await talk(redis, 'AUTH app secret', 'ACL WHOAMI', 'GET app:a', 'GET a', 'KEYS *', 'DBSIZE', 'FLUSHALL'),
    ).toEqual([
      'OK',
      '"app"',
      '"1"',
      'ERR NOPERM this user has no permissions to access one of the keys used as arguments',
      '["\\"app:a\\""]',
      '(integer) 1',
      'ERR NOPERM this user has no permissions to access one of the keys used as arguments',
    ]);
  });

  it('changes the permissions of open connections and transactions on every node at once', async () => {
    expect(await talk(admin, 'ACL SETUSER worker on nopass ~* +@all -@admin')).toEqual(['OK']);
    const clients = cluster.nodes.map((node) => cluster.client(node));
    for (const client of clients)
      expect(await talk(client, 'AUTH worker any', 'BEGIN', 'SET app:w 1')).toEqual(['OK', 'OK', 'OK']);
    const multi = cluster.client(three, 'resp');
    expect(await talk(multi, 'AUTH worker any', 'MULTI', 'SET w 1')).toEqual(['OK', 'OK', 'QUEUED']);
    expect(await talk(admin, 'ACL SETUSER worker resetkeys ~app:*')).toEqual(['OK']);
    for (const client of clients)
      expect(await talk(client, 'COMMIT', 'GET w', 'GET app:w')).toEqual([
        'ERR aborted the rights of this user have changed, and the transaction was rolled back; begin it again',
        'ERR denied this user may not do that with one of the keys',
        '(nil)',
      ]);
    expect(await multi.ask('EXEC')).toBe('ERR EXECABORT Transaction discarded because of previous errors.');
    expect(await talk(admin, 'ACL DELUSER worker nothing', 'ACL GETUSER worker')).toEqual(['(integer) 1', '(nil)']);
    for (const client of clients) expect(await client.ask('PING')).toBeUndefined();
  });

  it('ACL changes do not disconnect unaffected users, or a user whose password changes', {
    tags: ['slow'],
  }, async () => {
    expect(await talk(admin, 'ACL SETUSER app reset on >secret ~app:* %R~shared:* +@all -@admin')).toEqual(['OK']);
    const client = cluster.client(three);
    expect(await talk(client, 'AUTH app secret', 'BEGIN', 'SET app:t 1')).toEqual(['OK', 'OK', 'OK']);
    const changes = ['ACL SETUSER other on >a ~b:* +@all', 'ACL SETUSER app >new <secret', 'ACL DELUSER other'];
    expect(await talk(admin, ...changes)).toEqual(['OK', 'OK', '(integer) 1']);
    expect(await talk(client, 'COMMIT', 'GET app:t')).toEqual(['OK', '"1"']);
    const again = cluster.client(three);
    expect(await talk(again, 'AUTH app new')).toEqual(['OK']);
    expect(await talk(again, 'AUTH app secret')).toEqual([expect.stringMatching(/^ERR denied/)]);
    expect(await talk(admin, 'ACL SETUSER app resetpass >secret')).toEqual(['OK']);
  });

  it('stores a password only once if it is added twice, and removing it deletes every copy', {
    tags: ['slow'],
  }, async () => {
    const secrets = async () => (await admin.ask('ACL GETUSER twice'))!.match(/scrypt:[\w:-]+/g) ?? [];
    const logIn = () => cluster.ask(two, 'AUTH twice pw');
    expect(await talk(admin, 'ACL SETUSER twice on >pw >pw', 'ACL SETUSER twice >pw')).toEqual(['OK', 'OK']);
    const [first, ...more] = await secrets();
    expect(more).toEqual([]);
    // Two nodes that are asked at the same time each make a secret of their own.
    const both = ['ACL SETUSER twice resetpass >pw', `ACL SETUSER twice #${first}`];
    expect(await talk(admin, ...both)).toEqual(['OK', 'OK']);
    expect([(await secrets()).length, await logIn()]).toEqual([2, 'OK']);
    expect(await talk(admin, 'ACL SETUSER twice <pw', 'ACL SETUSER twice >other <other')).toEqual(['OK', 'OK']);
    expect([await secrets(), await logIn()]).toEqual([[], expect.stringMatching(/^ERR denied/)]);
    expect(await admin.ask('ACL SETUSER twice <pw')).toMatch(/does not exist$/);
  });

  it('enforces the same permissions for scripts, messages and commands queued in MULTI', async () => {
    const client = cluster.client(one, 'resp');
    expect(await talk(admin, 'ACL SETUSER app resetchannels &news:*')).toEqual(['OK']);
    const key = 'ERR The user executing the script ';
    expect(
      await talk(
        client,
        'AUTH app secret',
        "EVAL return(redis.call('get',KEYS[1])) 1 app:a",
        "EVAL return(redis.pcall('get',ARGV[1])) 0 a",
        "EVAL return(redis.pcall('publish','other','1')) 0",
        'PUBLISH news:a 1',
        'PUBLISH other 1',
        'MULTI',
        'SET a 1',
        'EXEC',
      ),
    ).toEqual([
      'OK',
      '"1"',
      `${key}can't access at least one of the keys mentioned in the command arguments`,
      `${key}can't publish to the channel mentioned in the command`,
      '(integer) 0',
      'ERR NOPERM this user has no permissions to access one of the channels used as arguments',
      'OK',
      'ERR NOPERM this user has no permissions to access one of the keys used as arguments',
      'ERR EXECABORT Transaction discarded because of previous errors.',
    ]);
    const pipeline = ['news:a', 'news:b', 'news:c', 'other', 'news:d'].map((channel) => `PUBLISH ${channel} 1`);
    const isRefused = (await all(cluster, client, pipeline)).map((reply) => reply!.includes('NOPERM'));
    expect(isRefused).toEqual([false, false, false, true, false]);
  });

  it('disconnects a subscriber that loses the pub/sub commands', async () => {
    expect(await admin.ask('ACL SETUSER hears on nopass &news:* +@all')).toBe('OK');
    const client = cluster.client(one, 'resp');
    expect(await talk(client, 'AUTH hears any', 'SUBSCRIBE news:a')).toEqual(['OK', expect.stringContaining('news:a')]);
    expect(await talk(admin, 'ACL SETUSER hears -@write', 'PUBLISH news:a 1')).toEqual(['OK', '(integer) 1']);
    expect(await talk(admin, 'ACL SETUSER hears -@all', 'PUBLISH news:a 2')).toEqual(['OK', '(integer) 0']);
    await cluster.until(() => client.closed);
  });

  it('drops a subscription that arrives just as its permission is revoked', async () => {
    expect(await admin.ask('ACL SETUSER late on nopass &late:* +@all')).toBe('OK');
    const client = cluster.client(one, 'resp');
    expect(await client.ask('AUTH late any')).toBe('OK');
    // The command enters the store just before the round that applies the change.
    const { store, log, consensus } = (one.running as NodeRuntime).node.replica;
    const [feed, ingest, last] = [vi.spyOn(store, 'feed'), store.ingest.bind(store), log.lastIndex()];
    await client.ask('PING');
    const [slot] = feed.mock.lastCall!;
    let isFed = false;
    vi.spyOn(store, 'ingest').mockImplementation((now) => {
      if (!isFed && consensus.raft!.commit > last) {
        isFed = true;
        store.feed(slot, Buffer.from(respRequest(['SUBSCRIBE', 'late:a'])));
      }
      return ingest(now);
    });
    expect(await admin.ask('ACL SETUSER late resetchannels')).toBe('OK');
    vi.restoreAllMocks();
    expect([isFed, await admin.ask('PUBLISH late:a 1')]).toEqual([true, '(integer) 0']);
  });

  it('hides keys that the user may not read, even in scripts and MULTI', async () => {
    expect(await talk(admin, 'SET hidden 1')).toEqual(['OK']);
    const client = cluster.client(two, 'resp');
    expect(await client.ask('AUTH app secret')).toBe('OK');
    const listings = ['KEYS *', 'SCAN 0 COUNT 1000', 'DBSIZE', 'RANDOMKEY', 'ACL LIST', 'FLUSHALL'];
    const alone = await talk(client, ...listings);
    const words = (line: string) => line.split(' ').map((word) => `'${word}'`);
    const inScripts = await talk(client, ...listings.map((one) => `EVAL return(redis.pcall(${words(one)})) 0`));
    const multi = await talk(client, 'MULTI', ...listings.slice(0, 4), 'EXEC');
    expect([...alone, ...inScripts, ...multi].join()).toContain('app:a');
    expect([...alone, ...inScripts, ...multi].join()).not.toMatch(/hidden|user default/);
    expect(multi.at(-1)).toContain('app:a');
    expect(await admin.ask('GET hidden')).toBe('"1"');
  });

  it('refuses rules that it could not enforce', async () => {
    const replies = await talk(
      admin,
      'ACL SETUSER b ~a?b',
      'ACL SETUSER b +cas',
      'ACL SETUSER b nonsense',
      'ACL GETUSER b',
    );
    expect(replies).toEqual([
      "ERR Error in ACL SETUSER modifier '~a?b': rights here go by prefix, such as app:*, or by an exact name without spaces or glob characters",
      "ERR Error in ACL SETUSER modifier '+cas': Unknown command or category name in ACL; use its Redis counterpart, +set",
      "ERR Error in ACL SETUSER modifier 'nonsense': Syntax error",
      '(nil)',
    ]);
  });

  it('a restarted node enforces its users even before it has applied its log', async () => {
    expect(await talk(admin, 'ACL SETUSER default off')).toEqual(['OK']);
    for (const node of cluster.nodes) cluster.kill(node);
    for (const node of cluster.nodes) cluster.restart(node);
    await cluster.until(() => cluster.nodes.every(({ running }) => running !== undefined));
    const client = cluster.client(one);
    expect(await talk(client, 'GET a', 'AUTH app secret', 'GET app:a')).toEqual([
      'ERR denied log in first: AUTH user password',
      'OK',
      '"1"',
    ]);
    cluster.assertHealthy();
  });
});

it.each([
  0, 5,
])('forgets a user whose uncommitted entry is overwritten by a new leader, with %i lost writes before it', async (writes) => {
  const cluster = await started(`ghost ${writes}`, { snapshotLogBytes: 65_536, segmentBytes: 16_384 });
  const old = await cluster.leader();
  await overwrite(cluster, old, 300);
  await cluster.until(() => told(old, 'took a snapshot').length > 0);
  cluster.partition(old);
  for (let i = 0; i < writes; i++) {
    cluster.client(old).send(`SET lost ${i}`, () => {});
    await cluster.sleep(10);
  }
  cluster.client(old, 'resp').send('ACL SETUSER ghost on nopass ~* +@all', () => {});
  await cluster.sleep(50);
  cluster.kill(old);
  await cluster.leader();
  cluster.restart(old);
  await cluster.until(() => old.running !== undefined);
  const ghost = cluster.client(old);
  expect(await ghost.ask('AUTH ghost any')).toBe('OK');
  cluster.heal();
  while ((await cluster.ask(old, 'GET lost')) !== '(nil)') await cluster.sleep(50);
  expect(await cluster.ask(old, 'AUTH ghost any')).toMatch(/^ERR denied/);
  expect(await ghost.ask('PING')).toBeUndefined();
  cluster.assertHealthy();
});

it('ACL DELUSER logs members that have not confirmed the deletion, and returns them with @unconfirmed', async () => {
  const cluster = await started('unconfirmed');
  const leader = await cluster.leader();
  const admin = cluster.client(leader, 'resp');
  for (const name of ['a', 'b', 'c']) expect(await admin.ask(`ACL SETUSER ${name} on`)).toBe('OK');
  expect(await admin.ask('ACL DELUSER a @unconfirmed')).toBe('(integer) 1');
  const other = cluster.nodes.find((node) => node !== leader)!;
  cluster.kill(other);
  const note = `but node ${other.id} has not confirmed this yet`;
  expect(await talk(admin, 'ACL DELUSER b', 'ACL DELUSER c @unconfirmed', 'ACL DELUSER c @unconfirmed')).toEqual([
    '(integer) 1',
    `"OK, ${note}"`,
    '(integer) 0',
  ]);
  expect(told(leader, `warn user b was removed, ${note}`)).toHaveLength(1);
});

describe('a client that has not logged in', () => {
  let cluster: SimCluster;
  let node: SimNode;

  beforeAll(async () => {
    cluster = new SimCluster('strangers', ['wasm']);
    node = cluster.node(1);
    cluster.startAll();
    await cluster.leader();
    const admin = cluster.client(node, 'resp');
    expect(await talk(admin, 'ACL SETUSER app on >secret ~* +@all', 'ACL SETUSER default off')).toEqual(['OK', 'OK']);
  });

  it('is disconnected after 10 s, while a logged-in client stays connected', async () => {
    const [stranger, user] = [cluster.client(node), cluster.client(node)];
    expect(await user.ask('AUTH app secret')).toBe('OK');
    expect(await stranger.ask('HELP')).toMatch(/^\["PING/);
    await cluster.sleep(9_500);
    expect(stranger.closed).toBe(false);
    await cluster.sleep(1_000);
    expect([stranger.closed, user.closed]).toEqual([true, false]);
  });

  it('may send at most 64 KiB', async () => {
    const stranger = cluster.client(node);
    expect(await stranger.ask(`GET ${'a'.repeat(60_000)}`)).toMatch(/^ERR denied log in first/);
    expect(await stranger.ask(`GET ${'a'.repeat(10_000)}`)).toBeUndefined();
  });

  it('cannot leak a password into the log by sending it as the user name', async () => {
    expect(await cluster.ask(node, 'AUTH s3cret app')).toMatch(/^ERR denied/);
    const replies = await talk(cluster.client(node, 'resp'), 'AUTH s3cret app', 'HELLO 2 AUTH s3cret app');
    expect(replies).toEqual(Array(2).fill(expect.stringContaining('WRONGPASS')));
    expect(told(node, 's3cret')).toEqual([]);
    expect(told(node, 'warn a client at clients was refused: no such user')).toHaveLength(1);
  });

  it('waits longer after each wrong password, without delaying other users', async () => {
    const passed: number[] = [];
    const log = async (user: string, password: string) => {
      const began = cluster.now;
      const reply = await cluster.ask(node, `AUTH ${user} ${password}`);
      passed.push(Math.round((cluster.now - began) / 100) / 10);
      return reply;
    };
    for (let i = 0; i < 4; i++) expect(await log('app', 'wrong')).toMatch(/^ERR denied user or password/);
    expect(passed.at(-1)).toBeGreaterThan(0.8);
    expect(await log('other', 'wrong')).toMatch(/^ERR denied user or password/);
    expect(passed.at(-1)).toBeLessThan(0.2);
    expect(node.lines.filter((line) => /secret|wrong/.test(line.replace('wrong password', '')))).toEqual([]);
    expect(node.lines.filter((line) => line.includes('user "app"')).map((line) => line.replace(/^\S+ /, ''))).toEqual([
      'info user "app" at clients has logged in',
      'warn user "app" at clients was refused: wrong password, or the user is turned off',
    ]);
    expect(await log('app', 'secret')).toBe('OK');
    expect(await log('app', 'secret')).toBe('OK');
    expect(passed.at(-1)).toBeLessThan(0.2);
  });
});

describe('wrong tokens', () => {
  const token = (n: number): string => n.toString(16).padStart(64, 'a');

  async function withToken(seed: string) {
    const cluster = new SimCluster(seed, ['wasm']);
    const node = cluster.node(1);
    cluster.startAll();
    await cluster.leader();
    const changes = [`ACL SETUSER app on >${token(0)} ~* +@all`, 'ACL SETUSER default off'];
    expect(await talk(cluster.client(node, 'resp'), ...changes)).toEqual(['OK', 'OK']);
    /** Each logs in on a connection of its own. Returns the times of the replies, which fill in as they come. */
    const send = (tokens: readonly string[]): number[] => {
      const times: number[] = [];
      for (const one of tokens)
        cluster.client(node).send(`AUTH app ${one}`, (reply) => reply && times.push(cluster.now));
      return times;
    };
    return { cluster, node, send };
  }

  it('a connection pool that retries a wrong token does not lock out the correct token', async () => {
    const { cluster, node, send } = await withToken('pool');
    for (let round = 0; round < 3; round++) {
      const times = send(Array(50).fill(token(1)));
      await cluster.until(() => times.length === 50);
    }
    expect(await cluster.ask(node, `AUTH app ${token(0)}`)).toBe('OK');
  });

  it('are answered one at a time, and no longer delay logins once their connections close', async () => {
    const { cluster, node, send } = await withToken('guesses');
    const times = send(Array.from({ length: 50 }, (_, i) => token(i + 1)));
    await cluster.sleep(1_000);
    expect(await cluster.ask(node, `AUTH app ${token(0)}`)).toBe('OK');
    // The node ends the connections after 10 s, and the last pause takes 8 s at most.
    await cluster.sleep(18_000);
    expect(times.length).toBeLessThan(10);
    const began = cluster.now;
    expect(await cluster.ask(node, `AUTH app ${token(99)}`)).toMatch(/^ERR denied/);
    expect(cluster.now - began).toBeLessThan(100);
  });
});

it("adding a token does not run slow hash checks against the user's existing passwords", async () => {
  const cluster = new SimCluster('tokens beside a password', ['wasm']);
  cluster.startAll();
  await cluster.leader();
  const client = cluster.client(cluster.node(1), 'resp');
  expect(await talk(client, 'ACL SETUSER app on >secret')).toEqual(['OK']);
  const tokens = Array.from({ length: 20 }, (_, i) => `>${i.toString(16).padStart(64, 'a')}`);
  const began = cluster.now;
  expect(await client.ask(`ACL SETUSER app ${tokens.join(' ')}`)).toBe('OK');
  // A slow check takes 50 ms of simulated time.
  expect(cluster.now - began).toBeLessThan(500);
});
