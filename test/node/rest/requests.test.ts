/** The request formats, limits and tokens of commands over HTTP, on a test server. */
import { Agent } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { maxArgs, maxCommandBytes } from '../../../src/node/rest/limits.js';
import { base64Format, eventFormat, type Format, jsonFormat, ReplyEncoder } from '../../../src/node/rest/replies.js';
import { ReplyQueue } from '../../../src/node/rest/reply-queue.js';
import { type RestTestServer, startTestServer } from '../../../src/testing/test-server/test-server.js';
import { until } from '../../support/cluster.js';
import { sampleCommands } from '../../support/sample-commands.js';
import { bearer, call, failure, newSecret, open, result } from './support.js';

let server: RestTestServer;
let url: string;
beforeAll(async () => {
  server = await startTestServer({ rest: true });
  url = server.restUrl;
});
afterAll(() => server.stop());

const headers = 'HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer test\r\n';

function raw(bytes: string, to = url) {
  const socket = connect(Number(new URL(to).port), '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  socket.write(bytes);
  return socket;
}

/** A user whose requests share one connection. */
async function userWith(name: string, ...rules: string[]) {
  const secret = newSecret();
  expect(await call(url, ['ACL', 'SETUSER', name, 'on', `>${secret}`, ...rules])).toEqual(result('OK'));
  const as = { ...bearer(`${name}:${secret}`), agent: new Agent({ keepAlive: true }) };
  return { as, revoke: () => call(url, ['ACL', 'SETUSER', name, `<${secret}`]) };
}

/** The encoded pieces of each reply, if the node writes `size` bytes at a time. */
function piecesOf(replies: string, size: number, format?: Format, depth: 0 | 1 = 0): string[][] {
  const [queue, found] = [new ReplyQueue(), [[]] as string[][]];
  const encoder = format && new ReplyEncoder(format, depth);
  for (let at = 0; at < replies.length; at += size) {
    queue.push(replies.slice(at, at + size));
    for (let piece = queue.take(); piece !== ''; piece = queue.take()) {
      found.at(-1)!.push(encoder?.encode(piece) ?? piece);
      if (queue.isBetweenReplies) found.push([]);
    }
    expect(queue.bytes).toBe(0);
  }
  return found.slice(0, -1);
}

it('splits and encodes replies correctly wherever the chunk boundaries fall', () => {
  const mixed = '$11\r\n\xf0\x9f\x98\x80\xe2\x82"\xc3\xa9\x80\xf0\r\n';
  const replies = ['+OK\r\n', '*3\r\n$4\r\n\r\n*1\r\n*0\r\n*1\r\n$-1\r\n', '$0\r\n\r\n', mixed, '*-1\r\n', ':7\r\n'];
  const all = replies.join('');
  const textsOf = (size: number, format?: Format) => piecesOf(all, size, format).map((pieces) => pieces.join(''));
  for (let size = 1; size <= all.length; size++) {
    expect(textsOf(size)).toEqual(replies);
    for (const format of [jsonFormat, base64Format, eventFormat])
      expect(textsOf(size, format)).toEqual(textsOf(all.length, format));
  }
});

it.each([false, true])('encodes a long JSON reply in small chunks (base64: %s)', (isBase64) => {
  const bytes = Buffer.from('😀\0é'.repeat(100_000));
  const reply = `*3\r\n$${bytes.length}\r\n${bytes.toString('latin1')}\r\n-ERR a\r\n*90000\r\n${'*0\r\n'.repeat(90_000)}`;
  const pieces = piecesOf(reply, reply.length, isBase64 ? base64Format : jsonFormat, 1)[0]!;
  expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThan(100_000);
  const expected = [
    { result: bytes.toString(isBase64 ? 'base64' : 'utf8') },
    { error: 'ERR a' },
    { result: Array(90_000).fill([]) },
  ];
  expect(Buffer.from(pieces.join(''), 'latin1').toString()).toBe(JSON.stringify(expected));
});

it('takes a command as JSON or as a path, and encodes its reply as asked', async () => {
  await call(url, ['MSET', 'é/1', 'ü"\n😀', 'b', true, 'c', 1.5, 'ok', 'OK']);
  expect(await call(`${url}/mget/%C3%A9%2F1/b/c/none`)).toEqual(result(['ü"\n😀', 'true', '1.5', null]));
  const base64 = { headers: { 'upstash-encoding': 'base64' } };
  expect(await call(`${url}/set/bytes?EX=9000&NX`, Buffer.from([255, 0]), base64)).toEqual(result('OK'));
  expect(await call(`${url}/persist/bytes`)).toEqual(result(1));
  expect(await call(`${url}/mget/bytes/ok`, '', base64)).toEqual(result(['/wA=', 'T0s=']));
  expect(await call(`${url}/get/bytes`)).toEqual(result('\ufffd\0'));
  expect(await text(await open(url, '["INCRBY", "n", 9007199254740993]'))).toBe('{"result":9007199254740993}');
  expect(await text(await open(url, ['PING'], { headers: { 'upstash-response-format': 'resp2' } }))).toBe('+PONG\r\n');
  expect(await call(`${url}/lpop/b`)).toEqual(failure(400, /^WRONGTYPE/));
});

const batch = (...commands: string[]) => commands.map((command) => command.split(' '));

it('a bad command fails alone in a pipeline, but discards a whole transaction', async () => {
  const error = { error: expect.any(String) };
  expect((await call(`${url}/pipeline`, batch('INCR p', 'MULTI', 'INCR p'))).body).toEqual([
    { result: 1 },
    error,
    { result: 2 },
  ]);
  for (const wrong of ['EXEC', 'GET', 'NOTHING'])
    expect(await call(`${url}/multi-exec`, batch('INCR p', wrong))).toEqual(failure(400, /^ERR/));
  expect((await call(`${url}/multi-exec`, batch('LPOP p', 'INCR p'))).body).toEqual([error, { result: 3 }]);
});

it('refuses a command with half of a surrogate pair, and runs the rest of its pipeline', async () => {
  const { body } = await call(`${url}/pipeline`, [
    ['SET', 'token', '\ud83d'],
    ['GET', 'token'],
  ]);
  expect(body).toEqual([failure(400, /half of a surrogate pair/).body, { result: null }]);
});

it('a null argument fails only its own command in a pipeline, but the whole of a transaction', async () => {
  const commands = [['INCR', 'nulls'], ['HSET', 'u', 'x', null], [null], ['INCR', 'nulls']];
  const refused = failure(400, /^ERR .* null/);
  expect(await call(`${url}/multi-exec`, commands)).toEqual(refused);
  expect((await call(`${url}/pipeline`, commands)).body).toEqual([
    { result: 1 },
    refused.body,
    refused.body,
    { result: 2 },
  ]);
});

it('rejects a byte-order mark before a JSON body with a clear error, but preserves the mark inside a value', async () => {
  const utf16 = () => Buffer.from('\ufeff["PING"]', 'utf16le');
  for (const body of ['\ufeff["PING"]', utf16(), utf16().swap16()])
    for (const path of ['/', '/pipeline'])
      expect(await call(url + path, body)).toEqual(failure(400, /byte-order mark/));
  await call(`${url}/set/marked`, '\ufeffa');
  expect(await call(`${url}/get/marked`)).toEqual(result('\ufeffa'));
});

it('refuses commands that block or leave state on the connection', async () => {
  const stateful = batch('SELECT 1', 'multi', 'WATCH a', 'AUTH a b', 'HELLO 3', 'CLIENT REPLY OFF', 'SSUBSCRIBE a');
  for (const command of [
    ...stateful,
    ...batch('MONITOR', 'BLPOP a 0', 'XREADGROUP GROUP streams c BLOCK 0 STREAMS s >'),
  ])
    expect(await call(url, command)).toEqual(failure(400, /not allowed/));
  expect(await call(`${url}/xread/streams/block/0`)).toEqual(result(null));
});

it('compares and sets by revision, and waits for a change', async () => {
  const reply = async (...args: (string | number)[]) => (await call(url, args)).body.result;
  const [, revision] = await reply('ATOMIC', 'IFREV', 'cas', 0, 'SET', 'cas', 'a');
  expect((await reply('ENTRY', 'cas'))[3]).toEqual([['a', revision, -1]]);
  const waiting = reply('CHANGES', 'AFTER', revision, 'WAIT', 60_000, 'cas');
  expect(await reply('ATOMIC', 'IFREV', 'cas', 0, 'SET', 'cas', 'b')).toEqual(['failed', 0]);
  const [, next] = await reply('ATOMIC', 'IFREV', 'cas', revision, 'SET', 'cas', 'c');
  expect((await waiting)[3]).toEqual([['set', 'cas', 'c', next]]);
});

it('answers pipelined requests in order', async () => {
  const replies = await text(raw(`GET /incr/q ${headers}\r\nGET /incr/q ${headers}Connection: close\r\n\r\n`));
  expect(replies.match(/\{.*?\}/g)).toEqual(['{"result":1}', '{"result":2}']);
});

it('treats an empty body as an empty value only if the path lacks the value', async () => {
  expect(await call(`${url}/set/empty?NX`, '')).toEqual(result('OK'));
  expect(await call(`${url}/get/empty`, '')).toEqual(result(''));
  expect(await call(`${url}/set/empty/1?NX`, '')).toEqual(result(null));
  for (const path of ['hset/empty-h/f', 'rpush/empty-l', 'sadd/empty-s', 'expire/empty?9000'])
    expect(await call(`${url}/${path}`, '', { method: 'PUT' })).toEqual(result(1));
  for (const path of ['del', 'rename/empty'])
    expect(await call(`${url}/${path}`, '')).toEqual(failure(400, /wrong number/));
  expect(await call(`${url}/set/empty`, undefined, { method: 'GET' })).toEqual(failure(400, /wrong number/));
});

it('answers a client that has closed its sending side, and then closes', async () => {
  const ask = (requests: string) => text(raw('').end(requests));
  const replies = await ask(`POST /incrby/half ${headers}Content-Length: 1\r\n\r\n5GET /incr/half ${headers}\r\n`);
  expect(replies.match(/\{.*?\}/g)).toEqual(['{"result":5}', '{"result":6}']);
  expect(await ask(`POST /set/half ${headers}Content-Length: 2\r\n\r\n1`)).toMatch(/^HTTP.1.1 400/);
  expect(await ask(`GET /get/half ${headers}\r\nGET /subscribe/half ${headers}\r\n`)).toMatch(/"6".*subscribe,half/s);
  expect(await ask('')).toBe('');
});

it('refuses malformed and oversized requests', async () => {
  for (const body of ['', '[]', '{}', '["GET",]', '["GET", null]', '["GET", "a', '["GET", "\\x"]', '["PING"]]'])
    expect(await call(url, body)).toEqual(failure(400, /^ERR expected .* at byte/));
  expect(await call(`${url}/get/%z`)).toEqual(failure(400, /%25/));
  expect(await call(url, '', { method: 'OPTIONS' })).toEqual(failure(405, /GET/));
  expect(await call(url, Array(maxArgs + 1).fill(0))).toEqual(failure(413, /arguments/));
  expect(await call(`${url}/get/${'k'.repeat(20_000)}`)).toEqual(failure(431, /too long/));
  expect(await text(raw(`POST / ${headers}Content-Length: ${maxCommandBytes + 1}\r\n\r\n`))).toMatch(/^HTTP.1.1 413/);
  expect(await text(raw('*1\r\n$4\r\nPING\r\n'))).toMatch(/^HTTP.1.1 400.*"error"/s);
});

it('names the remedy for a URL that is not percent-encoded', async () => {
  expect(await text(raw(`GET /scan/0?MATCH=é* ${headers}\r\n`))).toMatch(/^HTTP.1.1 400.*percent-encode/s);
});

it('answers a HEAD request for a subscription URL, and then the next request on the connection', async () => {
  const requests = `HEAD /subscribe/head ${headers}\r\nGET /ping ${headers}Connection: close\r\n\r\n`;
  expect(await text(raw(requests))).toMatch(/^HTTP.1.1 200.*event-stream.*"PONG"/s);
});

it('refuses slow headers and a slow body', async () => {
  const slow = ['GET /', `POST /set/slow ${headers}Content-Length: 2\r\n\r\n1`].map((start) => text(raw(start)));
  for (const reply of await Promise.all(slow)) expect(reply).toMatch(/^HTTP.1.1 408.*nothing was done/s);
});

it('applies the size limit to each command of a pipeline, not to their sum', async () => {
  const value = 'v'.repeat(500_000);
  const results = async (commands: unknown[]) => (await call(`${url}/pipeline`, commands)).body;
  expect(await results(Array(22).fill(['SET', 'long', value]))).toEqual(Array(22).fill({ result: 'OK' }));
  expect(await results(Array(35).fill(['GET', 'long']))).toEqual(Array(35).fill({ result: value }));
  const tooLong = [
    ['DEL', 'long'],
    ['SET', 'long', value.repeat(22)],
  ];
  expect(await call(`${url}/pipeline`, tooLong)).toEqual(failure(413, /a command has at most/));
  expect(await call(`${url}/exists/long`)).toEqual(result(1));
});

it.each([
  'pipeline',
  'multi-exec',
])('runs no command of a long /%s request whose last element is malformed', async (path) => {
  const commands = Array(2_000).fill(['INCR', path]);
  expect(await call(`${url}/${path}`, [...commands, {}])).toEqual(failure(400, /^ERR expected/));
  expect((await call(`${url}/${path}`, commands)).body).toEqual(commands.map((_, at) => ({ result: at + 1 })));
});

it('if a pipeline is cut off midway, returns the replies so far and says which commands did not run', async () => {
  const { as } = await userWith('brief', '~*', '+@all');
  const counts = Array(600).fill(['INCR', 'brief']);
  const { body } = await call(`${url}/pipeline`, [...counts, ['ACL', 'SETUSER', 'brief', 'off'], ...counts], as);
  expect(body.slice(0, 600)).toEqual(counts.map((_, at) => ({ result: at + 1 })));
  expect([body.length, body[601].error, body[1_200].error]).toEqual([
    1_201,
    expect.stringMatching(/^UNKNOWN/),
    expect.stringMatching(/^TRYAGAIN .* nothing was done/),
  ]);
  expect(await call(`${url}/get/brief`)).toEqual(result('600'));
});

it("a token has only its user's permissions, and stops working once it is revoked", async () => {
  const { as, revoke } = await userWith('app', '~app:*', '+@read', '+@write', '>a-long-password');
  expect(await call(`${url}/set/other/1`, '', { agent: as.agent })).toEqual(result('OK'));
  for (const path of ['get/other', 'acl/list', 'subscribe/news'])
    expect(await call(`${url}/${path}`, '', as)).toEqual(failure(400, /^NOPERM/));
  expect(await call(`${url}/multi-exec`, batch('INCR app:n', 'DEL other'), as)).toEqual(failure(400, /^NOPERM/));
  expect(await call(`${url}/incr/app:n`, '', as)).toEqual(result(1));
  await revoke();
  expect(await call(`${url}/incr/app:n`, '', as)).toEqual(failure(401, /^WRONGPASS/));
  for (const token of [
    '',
    'app:a-long-password',
    ...['app', '@local', 'default'].map((name) => `${name}:${newSecret()}`),
  ])
    expect((await call(`${url}/ping`, '', bearer(token))).status).toBe(401);
});

it('streams messages as one event each, until the token is revoked', async () => {
  const { as, revoke } = await userWith('listener', 'allchannels', '+@all');
  const stream = await open(`${url}/psubscribe/n?ws`, '', as);
  let events = '';
  stream.on('data', (chunk) => {
    events += chunk;
  });
  await call(url, ['PUBLISH', 'news', 'é\n\ndata: forged']);
  await until('the message', 60_000, () => events.includes('forged'));
  await revoke();
  await call(url, ['PUBLISH', 'news', 'late']);
  await until('the end', 60_000, () => stream.readableEnded);
  expect(events.replace(/^:\n/gm, '')).toBe(
    'data: psubscribe,n?ws,1\n\ndata: pmessage,n?ws,news,é\\n\\ndata: forged\n\n',
  );
});

it('unsubscribes an HTTP subscriber that has disconnected', async () => {
  (await open(`${url}/subscribe/left`)).destroy();
  await until('no subscriber', 60_000, async () => (await call(`${url}/pubsub/numsub/left`)).body.result[1] === 0);
});

it("shows a request in MONITOR with its client's address, and in the statistics", async () => {
  let lines = '';
  raw('*1\r\n$7\r\nMONITOR\r\n', server.url).on('data', (chunk) => {
    lines += chunk;
  });
  await until('the monitor', 60_000, () => lines !== '');
  const client = raw(`GET /strlen/seen ${headers}\r\n`);
  await until('the line', 60_000, () => lines.includes(`127.0.0.1:${client.localPort}] "strlen" "seen"`));
  expect((await call(`${url}/info/commandstats`)).body.result).toContain('cmdstat_strlen:calls=1,');
});

it('accepts an arbitrary token only for a loopback host name, and only while `default` needs no password', async () => {
  const { restUrl, stop } = await startTestServer({ rest: true });
  onTestFinished(stop);
  expect(await call(restUrl, ['PING'], { headers: { host: 'page.test' } })).toEqual(failure(403, /localhost/));
  expect(await call(`${restUrl}/ping?_token=test`)).toEqual(failure(400, /Authorization/));
  const secret = newSecret();
  await call(restUrl, ['ACL', 'SETUSER', 'default', `>${secret}`]);
  expect(await call(restUrl, ['PING'])).toEqual(failure(401, /^WRONGPASS/));
  expect(await call(restUrl, ['PING'], bearer(`default:${secret}`))).toEqual(result('PONG'));
});

it('an ACL rule that denies a command applies to single requests, pipelines and transactions', {
  tags: ['slow'],
}, async () => {
  const { as } = await userWith('limited', '~*', '&*');
  let denials = 0;
  for (const { name, args } of sampleCommands) {
    expect(await call(url, ['ACL', 'SETUSER', 'limited', '+@all', `-${name}`])).toEqual(result('OK'));
    for (const path of ['', '/pipeline', '/multi-exec']) {
      const reply = JSON.stringify((await call(url + path, path ? [args] : args, as)).body);
      if (reply.includes(`no permissions to run the '${name}'`)) denials++;
      else expect(reply, name + path).toContain('not allowed here over HTTP');
    }
  }
  expect(denials).toBeGreaterThan(750);
});

it('records a malformed token in ACL LOG', async () => {
  await userWith('mistyped');
  expect(await call(url, ['PING'], bearer('mistyped:wrong'))).toEqual(failure(401, /WRONGPASS/));
  expect(await call(url, ['ACL', 'LOG', '1'])).toEqual(result([expect.arrayContaining(['auth', 'mistyped'])]));
});
