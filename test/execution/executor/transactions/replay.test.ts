/** The replay runs later than the transaction's commands, and must still agree with what the client saw. */
import { expect, it } from 'vitest';
import { RawClient } from '../../../node/server/clients/raw-client.js';
import { type Pipeline, start, withWrites } from './support.js';

async function dateOn(send: Pipeline): Promise<number> {
  const [seconds, micros] = JSON.parse((await send('TIME'))[0]!);
  return 1_000 * seconds + Math.floor(micros / 1_000);
}

const hash = 'HSET $ f 5 g 5';
const [keyDate, fieldDate] = ['PEXPIREAT $ DATE', 'HPEXPIREAT $ DATE FIELDS 1 f'];

/** Runs each case on a key `$` of its own, and commits after DATE. Returns the replies to COMMIT and to `probe`. */
async function commitLate(
  cases: readonly (readonly [before: string, commands: string, ...unknown[]])[],
  probe: string,
) {
  const { cluster, open, a } = await start('late commit');
  const date = String((await dateOn(a)) + 2_000);
  const clients = cases.map((_, n) => {
    const send = open();
    return (lines: string) => send(...lines.replaceAll('$', `key${n}:`).replaceAll('DATE', date).split('; '));
  });
  const replies = await Promise.all(cases.map(([before, commands], n) => clients[n]!(`${before}; BEGIN; ${commands}`)));
  expect(replies.flat().filter((reply) => reply.startsWith('ERR'))).toEqual([]);
  await cluster.sleep(3_000);
  return { date: Number(date), results: await Promise.all(clients.map((send) => send(`COMMIT; ${probe}`))) };
}

it('a date that passes before the commit conflicts if a later command has relied on its key or field', async () => {
  const after = (before: string, first: string, ...later: string[]) =>
    later.map((line) => [before, `${first}; ${line}`] as const);
  const cases = [
    ...after('SET $ 5', keyDate, 'INCR $', 'GET $', 'STRLEN $', 'PERSIST $', 'EXPIRE $ 90', 'KEYS $', 'DEL $'),
    ...after('SET $ 5', keyDate, 'SET $ 6 KEEPTTL', 'GET $; SET $ 6', 'GET $; MSET $ 6', 'SETRANGE $ 0 6'),
    ...after('SET $ 5', 'SET $ 1 PXAT DATE', 'INCR $'),
    ...after('SET $ 5', 'GETEX $ PXAT DATE', 'TTL $'),
    ...after('RPUSH $ a', keyDate, 'RPUSH $ b', 'LLEN $', 'TYPE $'),
    ...after('SADD $ a', keyDate, 'SADD $ b', 'SMEMBERS $'),
    ...after('ZADD $ 1 a', keyDate, 'ZADD $ 1 b'),
    ...after('XADD $ * f v', keyDate, 'XADD $ * f v'),
    ...after(hash, keyDate, 'HSET $ new 1'),
    ...after(hash, fieldDate, 'HGET $ f', 'HGETALL $', 'HLEN $', 'HTTL $ FIELDS 1 f', 'HSETEX $ KEEPTTL FIELDS 1 f 6'),
    ...after(hash, 'HSETEX $ PXAT DATE FIELDS 1 f 0', 'HINCRBY $ f 1', 'HVALS $'),
    ...after(hash, 'HGETEX $ PXAT DATE FIELDS 2 f g', 'EXISTS $'),
  ];
  const { results } = await commitLate(cases, 'TTL $');
  for (const [n, [, commands]] of cases.entries())
    expect.soft(results[n], commands).toEqual([expect.stringContaining(`ERR conflict key "key${n}:"`), '(integer) -1']);
});

it('otherwise the commit deletes that key or field, and a TTL still runs from the commit', async () => {
  const cases = [
    ['SET $ 5', `INCR $; ${keyDate}; KEYS other`, '[]'],
    [hash, `HGET $ f; ${keyDate}`, '[]'],
    ['SET $ 5', `${keyDate}; SET $ 6; DEL $`, '[]'],
    ['SET $ 5', `${keyDate}; MSET $ 6; DEL $`, '[]'],
    [hash, fieldDate, '["g"]'],
    [hash, `${fieldDate}; HINCRBY $ g 1; HTTL $ FIELDS 1 g; EXISTS $`, '["g"]'],
    ['HSET $ f 5', `${fieldDate}; HSET $ new 1`, '["new"]'],
    [hash, 'PEXPIRE $ 1000; HGET $ f; HGETALL $; TTL $', '["f","g"]'],
    [hash, 'HPEXPIRE $ 1000 FIELDS 1 f; HGET $ f; HGETALL $', '["f","g"]'],
  ] as const;
  const { results } = await commitLate(cases, 'HKEYS $');
  for (const [n, [, commands, fields]] of cases.entries()) expect.soft(results[n], commands).toEqual(['OK', fields]);
});

it('XADD * takes its id from the time of the commit, unless a later command may have seen the id', async () => {
  const add = 'XADD $ * f v';
  const cases = [
    ['PING', `${add}; ${add}`, ['commit', 'commit']],
    ['PING', `XLEN $; ${add}; XTRIM $ MAXLEN 5; EXPIRE $ 90`, ['commit']],
    ['PING', `${add}; XRANGE $ - +; ${add}`, ['begin', 'commit']],
    ['PING', `SET $ v; DEL $; ${add}; XINFO STREAM $`, ['begin']],
    ['PING', `${add}; XADD $ DATE f *`, ['begin', 'begin']],
    ['SELECT 2', `${add}; XREAD STREAMS $ 0; ${add}`, ['begin', 'commit']],
  ] as const;
  const { date, results } = await commitLate(cases, 'XRANGE $ - +');
  for (const [n, [, commands, times]] of cases.entries()) {
    const entries: string[][] = JSON.parse(results[n]![1]!);
    expect
      .soft(
        entries.map(([id]) => (Number.parseInt(id!, 10) > date ? 'commit' : 'begin')),
        commands,
      )
      .toEqual(times);
  }
});

it('the kernel, a replay and final writes emit the same keyspace events', async () => {
  const { cluster, a } = await start('same events');
  await a('CONFIG SET notify-keyspace-events Eg$');
  await cluster.sleep(500);
  const subscriber = new RawClient(cluster, 3);
  await subscriber.ask('PSUBSCRIBE __keyevent*');
  const eventsOf = async (...lines: string[]) => {
    await a(...lines);
    await cluster.sleep(100);
    return [...(await subscriber.ask()).join('').matchAll(/@0__:(\w+)\s+\S+\s+(\w+)/g)].map(
      ([, event, key]) => `${event} ${key}`,
    );
  };
  const writes = [
    'SET new v PX 90000',
    'INCRBY n 1',
    'INCRBY n 1',
    'DEL old missing',
    'PEXPIRE kept 90000',
    'PEXPIRE q 90000',
    'SET same v',
    'SET renewed v PX 90000',
    'SET taken w NX',
    'SET brief v',
    'DEL brief',
  ];
  const lines = writes.map((write) => write.replace('INCRBY', 'INCR'));
  for (const commands of [
    [...lines, 'COMMIT'],
    ['LLEN other', ...lines, 'COMMIT'],
    [...lines.slice(0, 2), `COMMIT ${withWrites(...writes.slice(2))}`],
    [`COMMIT ${withWrites(...writes)}`],
  ]) {
    await eventsOf('FLUSHALL', 'MSET old v kept v same v renewed v taken v', 'RPUSH q a');
    expect(await eventsOf('BEGIN', ...commands)).toEqual(['set new', 'set n', 'del old', 'set same']);
  }
});
