/** A real node as the tools of Redis see it, and the commands of docs/operating/troubleshooting.md. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import { withRedis } from '../../redis/redis-server.js';
import { newestVersion } from '../../redis/server.js';
import { Cluster, freePort, until, watchOver } from '../../support/cluster.js';
import { read } from '../../support/sources.js';

let cluster: Cluster;
let port: number;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  await newestVersion(cluster.node(1));
  port = cluster.node(1).port;
});
afterAll(() => cluster.stop());

/** Sends the commands one by one, and resolves with the last reply. */
async function ask(lines: readonly string[], at = port): Promise<string> {
  const connection = new RespConnection(at);
  let reply = '';
  for (const line of lines) {
    connection.send(request(...line.split(' ')));
    reply = await connection.reply();
  }
  connection.close();
  return reply;
}

/** Returns a function for the output so far. */
function start(program: string, ...args: string[]): () => string {
  const child = spawn(program, args);
  const exited = once(child, 'exit');
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      output += text;
    });
  watchOver(child);
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return () => output;
}

const slowScript = 'EVAL for\ti=1,3e7\tdo\tend 0';
const afresh = ['FLUSHALL', 'SLOWLOG RESET', 'CONFIG RESETSTAT'];

it("Prometheus' Redis exporter scrapes a known load without an error", async () => {
  await ask([...afresh, 'SET a 1', 'SET b 1 EX 999', ...Array(30).fill('GET a'), 'GET c', 'LLEN a', slowScript]);
  const address = `127.0.0.1:${await freePort()}`;
  const log = start('prometheus-redis-exporter', `-redis.addr=127.0.0.1:${port}`, `-web.listen-address=${address}`);
  await until('the exporter listens', 30_000, async () => (await fetch(`http://${address}/health`)).ok);
  const text = await (await fetch(`http://${address}/metrics`)).text();
  const figures = Object.fromEntries(
    Array.from(text.matchAll(/^redis_(.*) (\S+)$/gm), ([, name, value]) => [name, Number(value)]),
  );
  expect(figures).toMatchObject({
    up: 1,
    'exporter_last_scrape_error{err=""}': 0,
    'commands_total{cmd="get"}': 31,
    'commands_total{cmd="set"}': 2,
    'errors_total{err="WRONGTYPE"}': 1,
    keyspace_hits_total: 31,
    keyspace_misses_total: 1,
    connections_received_total: 1,
    'db_keys{db="db0"}': 2,
    'db_keys_expiring{db="db0"}': 1,
  });
  const positive = `cpu_user_seconds_total memory_used_peak_bytes memory_used_rss_bytes net_input_bytes_total
    net_output_bytes_total slowlog_length start_time_seconds commands_duration_seconds_total{cmd="eval"}`;
  for (const name of positive.split(/\s+/)) expect(figures[name], name).toBeGreaterThan(0);
  expect(log()).not.toMatch(/level=(error|warn)/);
});

it('redis-cli --stat shows keys, memory, clients, requests and connections', async () => {
  await ask([...afresh, 'MSET a 1 b 2 c 3']);
  const output = start('stdbuf', '-oL', 'redis-cli', '-p', `${port}`, '--stat', '-i', '0.05');
  // The other client is the one with which the cluster has asked for STATUS.
  await until('a line with two clients', 30_000, async () =>
    /^3 +[\d.]+[BKM] +2 +0 +\d+ \(\+1\) +1 *$/m.test(output()),
  );
  expect(output()).not.toMatch(/-\d/);
});

it('counts hits and misses as Redis does', async () => {
  const data = [
    'FLUSHALL',
    'SET a 1',
    'HSET h f v',
    'RPUSH l 1',
    'SADD s 1',
    'ZADD z 1 m',
    'XADD x 1 f v',
    'PFADD p 1',
  ];
  const reads = `GET a; MGET a a no h; EXISTS a no; TTL a; TYPE no; STRLEN a; GETRANGE a 0 1; GETBIT a 1; BITCOUNT a
    HGET h no; HGETALL no; HMGET h f g; HSCAN h 0; LRANGE l 0 -1; LPOS l 1; SMEMBERS s; SUNION s no; SINTER s s
    ZRANGE z 0 -1; ZSCORE z m; ZUNION 2 z no; XRANGE x - +; XLEN no; PFCOUNT p; LCS a no; SORT_RO l; MEMORY USAGE a
    SCAN 0; HSET h g v; INCR a; EVAL redis.call('mget','a','no')redis.call('strlen','a')redis.call('incr','a') 0`;
  await withRedis(await freePort(), async (redis) => {
    for (const at of [port, redis.port]) await ask(data, at);
    for (const line of reads.split(/; |\n +/)) {
      const counts = async (at: number) =>
        (await ask(['CONFIG RESETSTAT', line, 'INFO stats'], at)).match(/keyspace_.*/g);
      expect.soft(await counts(port), line).toEqual(await counts(redis.port));
    }
  });
});

it('the commands of the guide find a slow script and a hot key', async () => {
  const snippets = read('docs/operating/troubleshooting.md').match(/(?<=```sh\n)[^`]*/g)!;
  const run = async (word: string): Promise<string> => {
    const snippet = snippets.find((text) => text.includes(word))!.replace('8080', `${port}`);
    return (await promisify(execFile)('sh', ['-c', snippet])).stdout;
  };
  await ask([...afresh, slowScript]);
  expect(await run('SLOWLOG GET')).toContain('i=1,3e7');
  for (const word of ['RUNNING', 'LATENCY']) expect(await run(word)).not.toContain('ERR');
  start('redis-cli', '-p', `${port}`, '-r', '-1', '-i', '0.001', 'GET', 'hot');
  start('redis-cli', '-p', `${port}`, '-r', '-1', '-i', '0.5', 'GET', 'cold');
  expect(await run('MONITOR')).toMatch(/^ *\d+ \S+ "GET" "hot"\n/);
});
