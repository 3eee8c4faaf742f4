/**
 * Which user may run which command, on both protocols and in every place: alone, in transactions, in MULTI and in
 * scripts. The expectations are written by hand from docs/operating/security.md, not taken from the command
 * table.
 */
import { beforeAll, describe, expect, it } from 'vitest';
import { commands } from '../../../../src/shared/protocol/commands.js';
import { redisCommands } from '../../../../src/shared/protocol/redis-commands.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

/** The users by the letters in the tables below. `A` may do everything, and stands in no row. */
const users = {
  R: '%R~a:* +@all -@admin',
  W: '%W~a:* +@all -@admin',
  O: '~a:* &a:* +@all -@admin',
  /** Commands that read, and no others. */
  C: '~a:* +@read',
  A: 'allkeys allchannels +@all',
  /** Has not logged in. */
  S: '',
} as const;
type Letter = keyof typeof users;

/** Commands of RESP, with the users that may run them. */
const resp = `
GET a:k                       ROC
GET b:k                       -
MGET a:k a:l                  ROC
MGET a:k b:l                  -
STRLEN a:k                    ROC
GETRANGE a:k 0 1              ROC
SUBSTR a:k 0 1                ROC
EXISTS a:k                    ROC
EXISTS a:k b:k                -
TOUCH a:k                     ROC
TYPE a:k                      ROC
TTL a:k                       ROC
PTTL a:k                      ROC
EXPIRETIME a:k                ROC
PEXPIRETIME a:k               ROC
WATCH a:k                     ROC
SET a:k 1                     WO
SET b:k 1                     -
SET a:k 1 EX 100              WO
SET a:k 1 GET                 O
SET a:k 1 IFEQ 2              O
SETEX a:k 10 1                WO
PSETEX a:k 10000 1            WO
SETNX a:k 1                   WO
MSET a:k 1 a:l 2              WO
MSET a:k 1 b:l 2              -
MSET a:k b:l                  WO
MSETNX a:k 1 a:l 2            WO
APPEND a:k 1                  WO
SETRANGE a:k 0 1              WO
DEL a:k                       WO
DEL a:k b:k                   -
UNLINK a:k                    WO
EXPIRE a:k 10                 WO
PEXPIRE a:k 10                WO
EXPIREAT a:k 10               WO
PEXPIREAT a:k 10              WO
PERSIST a:k                   WO
GETSET a:k 1                  O
GETDEL a:k                    O
MOVE a:k 1                    O
GETEX a:k                     O
INCR a:n                      O
DECR a:n                      O
INCRBY a:n 1                  O
DECRBY a:n 1                  O
INCRBYFLOAT a:n 1             O
SETBIT a:k 0 1                O
GETBIT a:k 0                  ROC
DELEX a:k                     O
RENAME a:k a:l                O
RENAME a:k b:k                -
RENAMENX a:k a:l              O
COPY a:k a:l                  O
COPY b:k a:l                  -
KEYS *                        RWOC
SCAN 0                        RWOC
CHANGES AFTER 0 a: a:b        ROC
CHANGES AFTER 0 a: b:         -
ACQUIRE a:j id 100            O
ACQUIRE b:j id 100            -
LEASE a:k 1 id 100            O
LEASE b:k 1 id 100            -
RENEW id 100 a:k              O
RENEW id 100 a:k b:k          -
RELEASE id a:k                O
RELEASE id a:k b:k            -
LOCKINFO a:j                  ROC
LOCKINFO b:j                  -
ENTRY a:k a:l                 ROC
ENTRY a:k b:l                 -
RANGE a: a; VALUES            ROC
RANGE a: b                    -
RANGE a: a; VALUES FOLLOW b:  -
IFHELD a:j id SET a:k 1       O
IFHELD b:j id SET a:k 1       -
HISTORY KEY a:k               ROC
HISTORY KEY b:k               -
HISTORY DIFF a: a; 1          ROC
HISTORY RANGE a: b 1          -
REVERT a: a; 1                RO
REVERT a: b 1                 -
ATOMIC SET a:k 1              WO
ATOMIC IFREV a:k 0 SET a:k 1  O
ATOMIC SET a:k 1 DEL b:k      -
RANDOMKEY                     RWOC
DBSIZE                        RWOC
FLUSHDB                       -
SWAPDB 1 2                    -
FLUSHALL                      -
PUBLISH a:c 1                 O
PUBLISH b:c 1                 -
SPUBLISH a:c 1                O
SUBSCRIBE a:c                 O
SUBSCRIBE a:c b:c             -
PSUBSCRIBE a:*                O
PSUBSCRIBE b*                 -
PSUBSCRIBE *                  RWO
PSUBSCRIBE **                 -
SUBSCRIBE *                   -
SSUBSCRIBE *                  -
SUBSCRIBE +switch-master      RWO
PSUBSCRIBE [-+]sdown +slave   RWO
PSUBSCRIBE [-+]sdown +*       -
PUBLISH +slave 1              -
SSUBSCRIBE a:c                O
UNSUBSCRIBE                   RWO
PUNSUBSCRIBE                  RWO
SUNSUBSCRIBE                  RWO
PUBSUB CHANNELS               RWO
MULTI                         RWO
EXEC                          RWO
DISCARD                       RWO
UNWATCH                       RWO
EVAL return(1) 0              RWO
EVAL_RO return(1) 0           RWO
EVALSHA x 0                   RWO
EVALSHA_RO x 0                RWO
FCALL f 1 a:k                 RWO
FCALL f 1 b:k                 -
FCALL_RO f 0                  RWO
FUNCTION LIST                 RWO
SCRIPT EXISTS x               RWO
PING                          RWO
ECHO a                        RWO
SELECT 0                      RWO
CLIENT ID                     RWO
CLIENT LIST                   -
CLIENT KILL TYPE pubsub       -
COMMAND COUNT                 RWO
INFO                          RWO
TIME                          RWO
WAIT 0 0                      RWO
WAITAOF 0 0 0                 RWO
CLUSTER INFO                  RWO
READONLY                      RWO
READWRITE                     RWO
ASKING                        RWO
SENTINEL MASTERS              RWO
ROLE                          RWO
CONFIG GET maxmemory          -
SLOWLOG GET                   -
MODULE LIST                   -
LATENCY LATEST                -
MONITOR                       -
ACL WHOAMI                    RWO
ACL CAT                       RWO
ACL GENPASS                   RWO
ACL LIST                      -
ACL USERS                     -
ACL GETUSER R                 -
ACL SETUSER X                 -
ACL DELUSER X                 -
HELLO 3                       RWOC
AUTH X wrong                  RWOCS
RESET                         RWOCS
QUIT                          RWOCS
`;

/**
 * Commands of collections and other families, by the users that may run them. Each `a:` word is a key, and no user may
 * run the command with a key of `b:` in its place. Other words are no keys, even if they look like one.
 */
const families = {
  ROC: `HGET a:k b:f; HMGET a:k f; HGETALL a:k; HKEYS a:k; HVALS a:k; HLEN a:k; HEXISTS a:k f; HSTRLEN a:k f
    HRANDFIELD a:k; HSCAN a:k 0; LLEN a:k; LINDEX a:k 0; LRANGE a:k 0 1; LPOS a:k e; SCARD a:k; SISMEMBER a:k m
    SMISMEMBER a:k m; SMEMBERS a:k; SRANDMEMBER a:k; SSCAN a:k 0; SUNION a:k a:l; SINTER a:k a:l; SDIFF a:k a:l
    SINTERCARD 2 a:k a:l LIMIT 1; ZCARD a:k; ZSCORE a:k m; ZMSCORE a:k m; ZRANK a:k m; ZREVRANK a:k m; ZCOUNT a:k 0 1
    ZLEXCOUNT a:k - +; ZRANGE a:k 0 1; ZREVRANGE a:k 0 1; ZRANGEBYSCORE a:k 0 1; ZREVRANGEBYSCORE a:k 1 0
    ZRANGEBYLEX a:k - +; ZREVRANGEBYLEX a:k + -; ZRANDMEMBER a:k; ZSCAN a:k 0; ZUNION 2 a:k a:l WITHSCORES
    ZINTER 2 a:k a:l; ZDIFF 2 a:k a:l; ZINTERCARD 1 a:k; XLEN a:k; XRANGE a:k - +; XREVRANGE a:k + -; XPENDING a:k g
    XREAD COUNT 1 streams a:k a:l 0 0; XINFO STREAM a:k; BITCOUNT a:k; BITPOS a:k 0; BITFIELD_RO a:k; PFCOUNT a:k a:l
    LCS a:k a:l LEN; SORT_RO a:k; OBJECT ENCODING a:k; MEMORY USAGE a:k; DUMP a:k
    GEOPOS a:k m; GEOHASH a:k m; GEODIST a:k m n; GEOSEARCH a:k FROMMEMBER m BYRADIUS 1 m; GEORADIUS_RO a:k 0 0 1 m
    GEORADIUSBYMEMBER_RO a:k m 1 m; HTTL a:k FIELDS 1 f; HPTTL a:k FIELDS 1 f; HEXPIRETIME a:k FIELDS 1 f
    HPEXPIRETIME a:k FIELDS 1 f`,
  WO: `HSET a:k f v; HSETNX a:k f v; HMSET a:k f v; HDEL a:k f; LPUSH a:k e; RPUSH a:k e; LPUSHX a:k e; RPUSHX a:k e
    HEXPIRE a:k 1 FIELDS 1 f; HPEXPIRE a:k 1 FIELDS 1 f; HEXPIREAT a:k 1 FIELDS 1 f; HPEXPIREAT a:k 1 FIELDS 1 f
    HPERSIST a:k FIELDS 1 f; HSETEX a:k FIELDS 1 f v
    LSET a:k 0 e; LINSERT a:k BEFORE e f; LREM a:k 0 e; LTRIM a:k 0 1; SADD a:k m; SREM a:k m; ZADD a:k NX 1 INCR
    ZREM a:k m; ZREMRANGEBYRANK a:k 0 1; ZREMRANGEBYSCORE a:k 0 1; ZREMRANGEBYLEX a:k - +; XADD a:k * f v; XDEL a:k 1
    XTRIM a:k MAXLEN 1; XSETID a:k 1; XACK a:k g 1; XGROUP CREATE a:k g 0; PFADD a:k e
    MSETEX 2 a:k v a:l v EX 9; XDELEX a:k IDS 1 1; XACKDEL a:k g IDS 1 1
    RESTORE a:k 0 x; RESTORE-ASKING a:k 0 x; GEOADD a:k 0 0 m`,
  O: `HINCRBY a:k f 1; HINCRBYFLOAT a:k f 1; LPOP a:k; RPOP a:k; LMPOP 2 a:k a:l LEFT; LMOVE a:k a:l LEFT LEFT
    RPOPLPUSH a:k a:l; BLPOP a:k a:l 0.001; BRPOP a:k 0.001; BLMPOP 0.001 1 a:k LEFT; BRPOPLPUSH a:k a:l 0.001
    BLMOVE a:k a:l LEFT LEFT 0.001; SPOP a:k; SMOVE a:k a:l m; SUNIONSTORE a:d a:k a:l; SINTERSTORE a:d a:k
    SDIFFSTORE a:d a:k; ZADD a:k XX ch incr 0 m; ZINCRBY a:k 1 m; ZRANGESTORE a:d a:k 0 1; ZPOPMIN a:k; ZPOPMAX a:k
    ZMPOP 1 a:k MIN; BZPOPMIN a:k 0.001; BZPOPMAX a:k 0.001; BZMPOP 0.001 1 a:k MIN; ZUNIONSTORE a:d 2 a:k a:l
    ZINTERSTORE a:d 1 a:k; ZDIFFSTORE a:d 1 a:k; XREADGROUP COUNT 1 GROUP g streams STREAMS a:k >; XCLAIM a:k g c 0 1
    XAUTOCLAIM a:k g c 0 0; BITOP AND a:d a:k a:l; BITFIELD a:k; PFMERGE a:d a:k; SORT a:k STORE by STORE a:d
    HGETDEL a:k FIELDS 1 f; GEOSEARCHSTORE a:d a:k FROMMEMBER m BYRADIUS 1 m; GEORADIUS a:k 0 0 1 m STORE store STORE a:d
    GEORADIUSBYMEMBER a:k store 1 m STORE a:d COUNT 1 storedist a:e; HGETEX a:k FIELDS 1 f`,
};

/** Commands of the line protocol. */
const line = `
GET a:k                       ROC
GET b:k                       -
GET b:k STALE                 -
MGET a:k b:k                  -
MGET a:k                      ROC
EXISTS a:k                    ROC
TTL a:k                       ROC
PTTL a:k                      ROC
KEYS a:                       ROC
KEYS a:b LIMIT 1              ROC
KEYS                          -
KEYS b:                       -
KEYS AFTER a:                 -
COUNT a:                      ROC
COUNT                         -
RANGE a: a;                   ROC
RANGE a:b a:c                 ROC
RANGE a: b                    -
RANGE a: ""                   -
RANGE b: b;                   -
CHANGES AFTER 0 WAIT 0 a:     ROC
CHANGES AFTER 0 a             -
CHANGES AFTER 0 a: ""         -
SET a:k 1                     WO
SET b:k 1                     -
SET a:k 1 IFEQ 2              O
DEL a:k                       WO
DEL a:k b:k                   -
PERSIST a:k                   WO
EXPIRE a:k 10                 WO
PEXPIRE a:k 10                WO
INCR a:n                      O
CAS a:k 1 2                   O
DELEX a:k                     O
ENTRY a:k a:l                 ROC
ENTRY a:k b:k                 -
ATOMIC SET a:k b:k DEL a:l    WO
ATOMIC IFEXISTS a:k           RO
ATOMIC IFREV a:k 0 DEL a:k    O
ATOMIC ifvalue b:k 1 DEL a:k  -
ATOMIC STAMP a:k b 0 DEL b:k  -
ATOMIC SETPX a:k 1 9 DEL a:l  WO
SEQ 1 ORDERED ATOMIC DEL b:k  -
COMMIT IFVALUE a:k b:k        RO
COMMIT IFVALUE b:k a:k        -
REPLIES RAW                   RWOCS
BEGIN                         RWO
COMMIT                        RWO
ROLLBACK                      RWO
SESSION                       RWO
SEQ 1 SET a:k 1               WO
SEQ 1 SET b:k 1               -
STATUS                        RWO
MEMBERS                       RWO
METRICS                       RWO
PING                          RWO
HELP                          RWOCS
AUTH X wrong                  RWOCS
QUIT                          RWOCS
`;

interface Row {
  readonly command: string;
  readonly may: string;
}

const rowsOf = (table: string): Row[] =>
  table
    .trim()
    .split('\n')
    .map((text) => ({ command: text.slice(0, 30).trim(), may: text.slice(30).trim() }));

const familyRows: readonly Row[] = Object.entries(families).flatMap(([may, list]) =>
  list.split(/; |\n +/).map((command) => ({ command, may })),
);

const refused = /(?<!errorstat_)(NOPERM|NOAUTH)|^ERR denied (log in|this user)|The user executing the script/;
const token = (letter: string): string => letter.charCodeAt(0).toString(16).repeat(32);

const cluster = new SimCluster('rights', ['wasm']);
const [node] = cluster.nodes as [(typeof cluster.nodes)[0]];

beforeAll(async () => {
  cluster.startAll();
  await cluster.leader();
  const admin = cluster.client(node, 'resp');
  for (const [letter, rules] of Object.entries(users))
    if (rules !== '') expect(await admin.ask(`ACL SETUSER ${letter} on >${token(letter)} ${rules}`)).toBe('OK');
  expect(await admin.ask('ACL SETUSER default off')).toBe('OK');
});

/** Whether each user may run a command after these others. Their letters, in the order of `users`. */
async function allowed(protocol: 'line' | 'resp', before: readonly string[], command: string): Promise<string> {
  let may = '';
  for (const letter of Object.keys(users) as Letter[]) {
    const client = cluster.client(node, protocol);
    if (letter !== 'S') expect(await client.ask(`AUTH ${letter} ${token(letter)}`)).toBe('OK');
    for (const one of before) await client.ask(one);
    const reply = await client.ask(command);
    client.close();
    if (!refused.test(reply ?? '')) may += letter;
  }
  return may;
}

/** What the tables say, with the administrator. */
const wanted = ({ command, may }: Row): string => {
  const letters = may === '-' ? 'A' : `${may}A`;
  return `${command}: ${[...'RWOCAS'].filter((letter) => letters.includes(letter)).join('')}`;
};

async function matrix(
  protocol: 'line' | 'resp',
  rows: readonly Row[],
  before: readonly string[],
  as = (text: string) => text,
) {
  const found: string[] = [];
  for (const { command } of rows) found.push(`${command}: ${await allowed(protocol, before, as(command))}`);
  return found;
}

describe('the permission tables of this test', () => {
  it('cover every command', () => {
    const names = (table: string) => new Set(rowsOf(table).map(({ command }) => command.split(' ')[0]!));
    const ofResp = new Set([...names(resp), ...familyRows.map(({ command }) => command.split(' ')[0]!)]);
    expect(redisCommands.filter(({ name }) => !ofResp.has(name.toUpperCase()))).toEqual([]);
    expect(commands.filter(({ name }) => !names(line).has(name))).toEqual([]);
  });
});

describe('a user may run exactly the permitted commands', () => {
  const redis = rowsOf(resp);
  const standalone = /^(CHANGES|ENTRY|RANGE|ATOMIC|ACQUIRE|LOCKINFO|IFHELD|HISTORY|REVERT) /;

  it('with RESP', async () => {
    expect(await matrix('resp', redis, [])).toEqual(redis.map(wanted));
  });

  it('between MULTI and EXEC', async () => {
    // The node authorizes subcommands when it answers them, which it does not do inside MULTI. No user may run the
    // commands of `standalone` there.
    const rows = redis.filter(({ command }) => !/^(ACL|CLIENT) /.test(command) && !standalone.test(command));
    expect(await matrix('resp', rows, ['MULTI'])).toEqual(rows.map(wanted));
  });

  it('in scripts, which need a permission of their own', async () => {
    const rows = redis.filter(
      ({ command }) => !/^(HELLO|AUTH|RESET|QUIT|ACL|CLIENT) /.test(`${command} `) && !standalone.test(command),
    );
    const script = (command: string) => {
      const words = command.split(' ').map((word) => `'${word}'`);
      return `EVAL return(redis.pcall(${words.join(',')})) 0`;
    };
    const mayRun = rows.map((row) => ({ ...row, may: row.may.replace('C', '') || '-' }));
    expect(await matrix('resp', rows, [], script)).toEqual(mayRun.map(wanted));
  });

  it('with the line protocol', async () => {
    const rows = rowsOf(line);
    expect(await matrix('line', rows, [])).toEqual(rows.map(wanted));
  });

  it('between BEGIN and COMMIT', async () => {
    const rows = rowsOf(line).filter(({ command }) => !command.startsWith('CHANGES '));
    expect(await matrix('line', rows, ['BEGIN'])).toEqual(rows.map(wanted));
  });
});

describe('the commands of collections', () => {
  it('run only for users with the permission', async () => {
    expect(await matrix('resp', familyRows, [])).toEqual(familyRows.map(wanted));
  });

  it.each([
    'resp',
    'line',
  ] as const)("are refused if any key is outside the user's allowed prefix (%s)", async (protocol) => {
    const client = cluster.client(node, protocol);
    await client.ask(`AUTH O ${token('O')}`);
    // The line protocol need not have the blocking commands.
    for (const { command } of familyRows.filter((row) => protocol === 'resp' || !/^B[LRZ]/.test(row.command)))
      for (const { index } of command.matchAll(/a:/g)) {
        const outside = `${command.slice(0, index)}b${command.slice(index + 1)}`;
        expect(await client.ask(outside), outside).toMatch(refused);
      }
    client.close();
  });

  it('require only the read or write access that they use on each key', async () => {
    const admin = cluster.client(node, 'resp');
    await admin.ask(`AUTH A ${token('A')}`);
    expect(await admin.ask(`ACL SETUSER M on >${token('M')} %R~r: %W~w: ~o: +@all`.replaceAll(': ', ':* '))).toBe('OK');
    const client = cluster.client(node, 'resp');
    await client.ask(`AUTH M ${token('M')}`);
    const may = 'SUNIONSTORE w: r:; ZUNIONSTORE w: 1 r:; SMOVE o: w: m; PFMERGE o: r:; SORT r: BY r:* GET # STORE w:';
    const mayNot = `SUNIONSTORE r: r:; ZUNIONSTORE w: 1 w:; SMOVE r: w: m; SMOVE w: o: m; PFMERGE w: r:; SORT r: STORE r:
      SORT r: BY w:*; SORT r: GET r*; SORT_RO r: GET *->f; EVAL return(redis.call('SORT','r:','GET','*')) 0`;
    for (const command of may.split('; ')) expect(await client.ask(command), command).not.toMatch(/NOPERM|ERR/);
    for (const command of mayNot.split(/; |\n +/))
      expect(await client.ask(command), command).toMatch(/NOPERM|insufficient ACL permissions/);
    client.close();
    admin.close();
  });
});

describe('a listing shows a user only the keys that it may read', () => {
  const readers = { R: ['a:shown'], W: [], A: ['a:shown', 'b:hidden'] } as const;

  it.each(Object.entries(readers))('%s', async (letter, keys) => {
    const admin = cluster.client(node, 'resp');
    await admin.ask(`AUTH A ${token('A')}`);
    expect(await admin.ask('FLUSHALL')).toBe('OK');
    expect(await admin.ask('MSET a:shown 1 b:hidden 1')).toBe('OK');
    const client = cluster.client(node, 'resp');
    await client.ask(`AUTH ${letter} ${token(letter)}`);
    const shown = async (command: string) => (await client.ask(command))!.match(/a:shown|b:hidden/g) ?? [];
    for (const command of ['KEYS *', 'SCAN 0', "EVAL return(redis.call('keys','*')) 0"])
      expect([command, await shown(command)]).toEqual([command, keys]);
    for (const command of ['MULTI', 'KEYS *', 'DBSIZE']) await client.ask(command);
    const reply = (await client.ask('EXEC'))!;
    expect(reply.match(/a:shown|b:hidden/g) ?? []).toEqual(keys);
    expect(reply).toContain(String(keys.length));
    client.close();
    admin.close();
  });
});
