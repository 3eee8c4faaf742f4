/** The options of CLIENT TRACKING, CLIENT REPLY, and the errors of each command. */
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { FieldExpiry } from '../../../../src/execution/executor/fields/expiry.js';
import { Queues } from '../../../execution/commands/collections/queues.js';
import { RawClient } from './raw-client.js';

let cluster: Queues;
let client: RawClient;
let other: RawClient;
beforeEach(async () => {
  cluster = await Queues.start('modes');
  [client, other] = [new RawClient(cluster, 2), new RawClient(cluster, 2)];
});

const commands = (text: string) => text.trim().split(/\s*[;\n]\s*/);
/** The keys of one letter in the pushes. */
const invalidated = (replies: readonly string[]) =>
  replies.flatMap((reply) => (reply.includes('invalidate') ? (reply.match(/^[a-z_]$/gm) ?? []) : [])).join('');

it.each([
  ['OPTIN', 'YES', 'bdghjkl'],
  ['OPTOUT', 'NO', 'acefiklm'],
])('%s: CLIENT CACHING %s applies only to the next command or transaction', async (mode, answer, tracked) => {
  const pipeline = `HELLO 3; CLIENT TRACKING ON ${mode}; GET a; !; GET b; GET c; !; XLEN d; XLEN e; !; PING; GET f
    !; MULTI; GET g; HLEN h; CLIENT ID; EXEC; GET i; !; CLIENT ID; HLEN j; MULTI; !; MGET k l; EXEC; GET m`;
  await client.ask(...commands(pipeline.replaceAll('!', `CLIENT CACHING ${answer}`)));
  await other.ask(`MSET ${[...'abcdefghijklm'].join(' 1 ')} 1`);
  expect(invalidated(await client.ask())).toBe(tracked);
});

it.each([
  '',
  ' BCAST',
])("NOLOOP%s suppresses invalidations for the client's own writes, and for no others", async (mode) => {
  const { random } = cluster;
  const remote = new RawClient(cluster, 3);
  await client.ask('HELLO 3', `CLIENT TRACKING ON NOLOOP${mode}`);
  await other.ask('HELLO 3', 'CLIENT TRACKING ON NOLOOP', 'MSET a 0 b 0 c 0');
  for (let step = 0; step < 30; step++) {
    const [own, theirs] = [random.pick([...'abc']), random.pick([...'abc'])];
    await client.ask('MGET a b c');
    // A removal of expired keys takes a revision of the round too.
    const writing = random.pick([other, remote]).ask(`APPEND ${theirs} x`, 'SET short 1 PX 1');
    const write = random.pick([`SET ${own} 1`, `SETNX ${own} 1`, `MULTI; SET ${own} 1; EXEC; APPEND ${own} x`]);
    const replies = await client.ask(...commands(write));
    await writing;
    expect(invalidated([...replies, ...(await client.ask('GET none'))]), write).toBe(theirs);
  }
  await client.ask('MGET a b');
  expect(invalidated(await client.ask('SET a 1 PX 500'))).toBe('');
  await cluster.sleep(2_000);
  expect(invalidated(await client.ask())).toBe('a');
});

it.each([
  [['HGET', 'h', 'f']],
  [['EVAL', "for i = 1, 3e6 do end return redis.call('hget', 'h', 'f')", '0']],
])("NOLOOP still sends an invalidation when the client's own command removes an expired hash field: %j", async (command) => {
  const spy = vi.spyOn(FieldExpiry.prototype, 'isDue', 'get').mockReturnValue(false);
  const removals = vi.spyOn(FieldExpiry.prototype, 'removals').mockImplementation(function* () {});
  onTestFinished(() => void [spy.mockRestore(), removals.mockRestore()]);
  await client.ask('HELLO 3', 'CLIENT TRACKING ON NOLOOP', 'HSETEX h PX 100 FIELDS 1 f v', 'HGETALL h');
  await cluster.sleep(500);
  await other.ask('SET time passes');
  const replies = await client.ask(command);
  expect([replies.includes('_\r\n'), invalidated(replies)[0]]).toEqual([true, 'h']);
});

it('a tracking REDIRECT target must be logged in as the same user, and a change of its user is reported', async () => {
  const [, id] = await other.ask('ACL SETUSER app on nopass ~a* &* +@all', 'CLIENT ID');
  const redirect = `CLIENT TRACKING ON BCAST REDIRECT ${id!.slice(1, -2)}`;
  expect((await client.ask('HELLO 3', 'AUTH app x', redirect))[2]).toContain('as the same user');
  await other.ask('AUTH app x', 'SUBSCRIBE __redis__:invalidate');
  expect(await client.ask(redirect, 'CLIENT GETREDIR')).toEqual(['+OK\r\n', id]);
  for (const line of ['MSET a 1 b 1', 'FLUSHALL']) await cluster.run(line, 2);
  const head = '*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n';
  expect(await other.ask('RESET')).toEqual([`${head}*1\r\n$1\r\na\r\n`, `${head}$-1\r\n`, '+RESET\r\n']);
  await cluster.run('SET a 1', 2);
  expect((await client.ask('CLIENT TRACKINGINFO')).join()).toMatch(/^>2.*tracking-redir-broken.*broken_redirect/s);
  expect(await other.ask()).toEqual([]);
});

it('CLIENT REPLY SKIP skips one reply, on every execution path', async () => {
  const large = `SET large ${'v'.repeat(1_100_000)}`;
  const skipped = commands(`PING; NOSUCH; SET a 1; GET a; HSET h f v; HGETALL h; INFO; ${large}; GET large
    CLIENT NOSUCH; BLPOP l 0.01; DBSIZE`);
  const replies = await client.ask(...skipped.flatMap((command) => ['CLIENT REPLY SKIP', command, 'INCR n']));
  expect(replies).toEqual(skipped.map((_, at) => `:${at + 1}\r\n`));
  const [queued, exec] = await client.ask(...commands('CLIENT REPLY SKIP; MULTI; CLIENT REPLY OFF; EXEC'));
  expect([queued, exec]).toEqual(['+QUEUED\r\n', expect.stringContaining('outside MULTI')]);
  expect(await client.ask('CLIENT REPLY SKIP', 'RESET', 'PING')).toEqual(['+PONG\r\n']);
});

it('sends only push messages after CLIENT REPLY OFF', async () => {
  await client.ask('HELLO 3');
  const silent = commands('CLIENT REPLY OFF; INCR n; CLIENT REPLY SKIP; SADD s x; NOSUCH; SUBSCRIBE c; PUBLISH c m');
  const replies = await client.ask(...silent, 'CLIENT REPLY ON', 'INCR n', 'CLIENT REPLY OFF', 'RESET');
  expect(replies.map((reply) => reply.split('\r\n')[0])).toEqual(['>3', '>3', '+OK', ':2', '+RESET']);
});

it('command statistics attribute each error to the right command, even in mixed pipelines', async () => {
  await client.ask('HSET h f v', 'GET', 'CONFIG RESETSTAT');
  const mixed = commands('SET a x; SET a x; INCR a; GET h; GET a; STRLEN h; TTL; SET a x NO; PING');
  await client.ask(...Array.from({ length: 1_000 }, () => mixed).flat());
  await client.ask(...commands('LLEN h; PING; LPUSH h x; INCR a; SELECT x; CLIENT ID 1; MULTI; INCR a; EXEC; EXEC'));
  const lines = (await client.ask('INFO commandstats'))[0]!.matchAll(
    /_(\w+):.*rejected_calls=(\d+),failed_calls=(\d+)/g,
  );
  const counts = [...lines].map((line) => line.slice(1).join(' ')).filter((line) => !line.endsWith(' 0 0'));
  expect(counts.sort()).toEqual(
    commands(`client 1 0; exec 0 1; get 0 1000; incr 0 1001; llen 0 1; lpush 0 1; select 0 1; set 0 1000
      strlen 0 1000; ttl 1000 0`),
  );
});
