/** The cases of the backpressure matrix, and the data that they read. The line protocol has no subscribers. */
import { ok } from 'node:assert';
import { load } from '../soak/packages.js';
import { type Bytes, bulk, json, jsonArray, MIB, packed, post, resp, TcpClient, times } from './clients.js';

export interface Ports {
  readonly tcp: number;
  readonly http: number;
}

/** Starts concurrent clients. Each promise rejects unless its client was served. */
type Start = (ports: Ports, clients: number) => Promise<unknown>[];
export type Case = readonly [name: string, clients: number, start: Start];
type Turn = readonly [input: Bytes, reply: Bytes];

const OK = '+OK\r\n';
const ELEMENT = MIB / 8;
const DEPTH = 40_000;
let names = 0;
/** The store is full, so writing this key evicts others. */
const newKey = (): string => `cache:${names++}`;

export async function withClient(port: number, use: (client: TcpClient) => Promise<unknown>): Promise<void> {
  const client = new TcpClient(port);
  await use(client).finally(() => client.close());
}

/** Waits for each turn's reply before it sends the next turn. */
const converse = (port: number, turns: readonly Turn[]): Promise<void> =>
  withClient(port, async (client) => {
    for (const turn of turns) await client.ask(...turn);
  });

const pipeline = (turns: readonly Turn[]): Turn => [turns.map(([input]) => input), turns.map(([, reply]) => reply)];
const set = (key: string, bytes: number): Turn => [resp('SET', key, bytes), OK];
const sets = (count: number, bytes: number): Turn => pipeline(times(count, () => set(newKey(), bytes)));

/** Writes 72 MiB that stay, and more cache keys than fit beside them. */
export function fillStore(port: number): Promise<void> {
  const values = [set('tiny', 1), set('100kB', 1e5), ...[1, 2, 9].map((mib) => set(`${mib}MiB`, mib * MIB))];
  const list = times(480, (i): Turn => [resp('RPUSH', 'list', ELEMENT), `:${i + 1}\r\n`]);
  return converse(port, [...values, pipeline(list), ...times(42, () => sets(1_000, 2_000))]);
}

function each(client: (ports: Ports) => Promise<unknown>): Start {
  return (ports, clients) => times(clients, () => client(ports));
}
const turns = (make: () => readonly Turn[]): Start => each((ports) => converse(ports.tcp, make()));
const tcp = (make: () => Turn): Start => turns(() => [make()]);
const slow = (make: () => Turn): Start =>
  each((ports) => withClient(ports.tcp, (client) => client.askSlowly(...make())));
const http = (path: string, make: () => Turn): Start => each((ports) => post(ports.http, path, ...make()));

function shared([input, reply]: Turn): () => Turn {
  const turn = [packed(input), packed(reply)] as const;
  return () => turn;
}
const deep = (turn: Turn) => shared(pipeline(Array(DEPTH).fill(shared(turn)())));

// ---- the line protocol

const lineSet = (bytes: number, key = newKey()): Turn => [[`SET ${key} `, bytes, '\n'], 'OK\n'];
const begin: Turn = ['BEGIN\n', 'OK\n'];
const body = (): Turn[] => [...times(3, () => lineSet(1e6)), ['COMMIT\n', 'OK\n']];

const lineCases: Case[] = [
  ['line requests: SET of 1 MB', 200, tcp(() => lineSet(1e6))],
  ['line requests: SET of 1.1 MB, in a round', 200, tcp(() => lineSet(1.1e6))],
  ['line requests: SET of 4 MB', 100, tcp(() => lineSet(4e6, 'cache:line'))],
  ['line replies: GET of 2 MiB', 200, tcp(() => ['GET 2MiB\n', ['"', 2 * MIB, '"\n']])],
  ['line pipelines: 40,000 GETs', 60, tcp(deep(['GET tiny\n', '"v"\n']))],
  ['line transactions: 3 SETs of 1 MB, sent with BEGIN', 200, tcp(() => pipeline([begin, ...body()]))],
  ['line transactions: 3 SETs of 1 MB, after the reply to BEGIN', 200, turns(() => [begin, pipeline(body())])],
  [
    'line transactions: a GET and 3 SETs of 1 MB, one at a time',
    200,
    turns(() => [pipeline([begin, ['GET tiny\n', '"v"\n']]), ...body()]),
  ],
  ['line scripts: 1 MB argument', 200, tcp(() => [['EVAL "return #ARGV[1]" 0 ', 1e6, '\n'], '(integer) 1000000\n'])],
];

// ---- RESP

const get = (key: string, bytes: number): Turn => [resp('GET', key), bulk(bytes)];
const range = (count: number): Turn => [
  resp('LRANGE', 'list', '0', `${count - 1}`),
  resp(...times(count, () => ELEMENT)),
];
const isMember = (bytes: number): Turn => [resp('SISMEMBER', 'none', bytes), ':0\r\n'];
const echoScript = "redis.call('SET', 'written', 1) return ARGV[1]";
const longScript = `for i = 1, 3e6 do end ${echoScript}`;

function exec(...queue: Turn[]): Turn {
  const [input, replies] = pipeline(queue);
  return [
    [resp('MULTI'), input, resp('EXEC')],
    [OK, '+QUEUED\r\n'.repeat(queue.length), `*${queue.length}\r\n`, replies],
  ];
}

/** Both directions exceed the sockets' buffers, so this deadlocks unless the node reads behind unread replies. */
const writeThenRead = each((ports) => {
  const turn = pipeline(times(120, () => [get('100kB', 1e5), set('cache:unread', 1e5)]).flat());
  return withClient(ports.tcp, (client) => client.writeThenRead(...turn));
});

const [MESSAGES, MESSAGE_BYTES] = [100, 10_000];

/** Starts a publisher once all clients have subscribed or failed. */
function subscribers(subscribe: (ports: Ports, channel: string, onReady: () => void) => Promise<void>): Start {
  return (ports, clients) => {
    const channel = `channel-${names++}`;
    const served: Promise<void>[] = [];
    const start = (onReady: () => void) => served.push(subscribe(ports, channel, onReady).finally(onReady));
    const publish: Turn = [resp('PUBLISH', channel, MESSAGE_BYTES), `:${clients}\r\n`];
    const ready = Promise.all(times(clients, () => new Promise<void>(start)));
    const published = ready.then(() => converse(ports.tcp, [pipeline(Array(MESSAGES).fill(publish))]));
    return served.map((received) => Promise.all([received, published]));
  };
}

const respSubscribers = subscribers((ports, channel, onReady) =>
  withClient(ports.tcp, async (client) => {
    await client.ask(resp('SUBSCRIBE', channel), ['*3\r\n', bulk('subscribe'), bulk(channel), ':1\r\n']);
    onReady();
    await client.expect(Array(MESSAGES).fill(packed(resp('message', channel, MESSAGE_BYTES))));
  }),
);

const respCases: Case[] = [
  ['RESP requests: SET of 1 MB', 200, tcp(() => set(newKey(), 1e6))],
  ['RESP requests: SET of 1.5 MB, in a round', 200, tcp(() => set(newKey(), 1.5e6))],
  ['RESP requests: HSET of 1 MB', 200, tcp(() => [resp('HSET', newKey(), 'field', 1e6), ':1\r\n'])],
  ['RESP requests: PUBLISH of 2 MB', 200, tcp(() => [resp('PUBLISH', 'unheard', 2e6), ':0\r\n'])],
  ['RESP requests: SISMEMBER of 8 MiB, on a thread', 60, tcp(() => isMember(8 * MIB))],
  ['RESP requests: 8 SETs of 4 MB, then 2,500 of 2 kB', 4, turns(() => [sets(8, 4e6), sets(2_500, 2_000)])],
  ['RESP replies: MGET of 2 MiB', 200, tcp(() => [resp('MGET', '1MiB', '1MiB'), resp(MIB, MIB)])],
  ['RESP replies: GET of 9 MiB', 200, tcp(() => get('9MiB', 9 * MIB))],
  ['RESP replies: LRANGE of 2 MiB', 200, tcp(() => range(16))],
  ['RESP replies: LRANGE of 8 MiB, on a thread', 60, tcp(() => range(64))],
  ['RESP pipelines: 40,000 GETs', 60, tcp(deep(get('tiny', 1)))],
  ['RESP pipelines: 12 MB each way, written before reading', 2, writeThenRead],
  ['RESP transactions: queue of 5 MB', 100, tcp(() => exec(...times(5, () => isMember(1e6))))],
  ['RESP transactions: reply of 2 MiB', 200, tcp(() => exec(set('written', 1), get('1MiB', MIB), get('1MiB', MIB)))],
  ['RESP transactions: reply of 1 MiB, from a round', 200, tcp(() => exec(set('written', 1), range(8)))],
  ['RESP scripts: 1 MB argument and reply', 200, tcp(() => [resp('EVAL', echoScript, '0', 1e6), bulk(1e6)])],
  ['RESP scripts: the same on a thread', 20, tcp(() => [resp('EVAL', longScript, '0', 1e6), bulk(1e6)])],
  ['RESP subscribers: 100 messages of 10 kB', 200, respSubscribers],
];

// ---- HTTP

const result = (value: string | number): Bytes => ['{"result":"', value, '"}'];
const httpSet = (bytes: number): Turn => [json('SET', newKey(), bytes), result('OK')];
const httpGet = (key: string, bytes: number): Turn => [json('GET', key), result(bytes)];
const batch = (commands: readonly Turn[]): Turn => [
  jsonArray(commands.map(([input]) => input)),
  jsonArray(commands.map(([, reply]) => reply)),
];

const httpSubscribers = subscribers((ports, channel, onReady) => {
  const messages = Array(MESSAGES).fill([`data: message,${channel},`, MESSAGE_BYTES, '\n\n']);
  return post(ports.http, `/subscribe/${channel}`, '', [`data: subscribe,${channel},1\n\n`, messages], onReady);
});

const value = 'v'.repeat(1e5);

/** The library joins concurrent calls into one pipeline. */
function upstash(calls: number, method: string, args: () => string[], expected: string): Start {
  return each(async (ports) => {
    const { Redis } = load('@upstash/redis');
    // By default the library repeats a request whose connection broke, which would hide that failure.
    const retry = { retries: 0 };
    const redis = new Redis({ url: `http://127.0.0.1:${ports.http}`, token: 'local', retry });
    for (const reply of await Promise.all(times(calls, () => redis[method](...args()))))
      ok(reply === expected, 'unexpected reply');
  });
}

const httpCases: Case[] = [
  ['HTTP requests: SET of 1 MB', 200, http('/', () => httpSet(1e6))],
  ['HTTP replies: GET of 2 MiB', 200, http('/', () => httpGet('2MiB', 2 * MIB))],
  ['HTTP pipelines: 40,000 GETs', 60, http('/pipeline', shared(batch(Array(DEPTH).fill(httpGet('tiny', 1)))))],
  ['HTTP pipelines: 200 GETs of 100 kB, by @upstash/redis', 1, upstash(200, 'get', () => ['100kB'], value)],
  ['HTTP pipelines: 120 SETs of 100 kB, by @upstash/redis', 1, upstash(120, 'set', () => [newKey(), value], 'OK')],
  [
    'HTTP transactions: SET and GET of 1 MiB',
    200,
    http('/multi-exec', () => batch([httpSet(MIB), httpGet('1MiB', MIB)])),
  ],
  ['HTTP scripts: 1 MB argument and reply', 200, http('/', () => [json('EVAL', echoScript, '0', 1e6), result(1e6)])],
  ['HTTP subscribers: 100 messages of 10 kB', 100, httpSubscribers],
];

/** Requests that arrive side by side, so that none is complete before all of them are large. */
export const slowCases: readonly Case[] = [
  ['slow senders: line SET of 4 MB', 60, slow(() => lineSet(4e6, 'cache:line'))],
  ['slow senders: line transaction of 3 MB', 60, slow(() => pipeline([begin, ...body()]))],
  ['slow senders: RESP SET of 1 MB', 200, slow(() => set(newKey(), 1e6))],
  ['slow senders: MULTI with 5 MB of reads', 100, slow(() => exec(...times(5, () => isMember(1e6))))],
  ['slow senders: MULTI with 5 MB of writes', 40, slow(() => exec(...times(5, () => set(newKey(), 1e6))))],
];

export const cases: readonly Case[] = [...lineCases, ...respCases, ...httpCases];

/** The cases that also run on shared sockets. */
export const multiplexedCases = [...cases, ...slowCases].filter(([name]) => /^(slow senders: )?line /.test(name));
