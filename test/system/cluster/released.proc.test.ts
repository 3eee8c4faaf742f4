/**
 * Data directories of released programs. Every later program opens them and goes on with what is in them.
 * test/system/released/README.md describes the files.
 */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Client, connect, defineTable, unchecked } from '../../../src/client/client.js';
import { type RespValue, respValue } from '../../../src/shared/protocol/resp-client.js';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import {
  freePort,
  hangMs,
  NodePlace,
  removeDirectory,
  runProgram,
  type Status,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';
import { released, releases, unpack } from '../../support/released.js';

type Person = { id: string; mail: string; team: string; rank: string | number | boolean | null };

interface Expected {
  readonly table?: {
    readonly name: string;
    readonly unique: { readonly mail: ['mail'] };
    readonly indexes: { readonly byRank: ['team', 'rank'] };
    readonly records: readonly Person[];
    readonly cursorAfterThree: string;
  };
  readonly jobs?: Readonly<Record<'stream' | 'group' | 'dead' | 'error' | 'waiting', string> & { texts: string[] }>;
  readonly coordination?: Readonly<Record<'lock' | 'semaphore' | 'lease' | 'first' | 'second' | 'token', string>>;
  readonly history?: {
    readonly replies: Readonly<Record<string, string>>;
    readonly leased: readonly { key: string }[];
  };
  readonly version: number;
  readonly user?: { readonly name: string; readonly password: string; readonly reads: string };
  readonly ruled?: {
    readonly names: readonly string[];
    readonly password: string;
    readonly allowed: readonly string[];
    readonly denied: readonly string[];
  };
  readonly archivedAt?: string;
  readonly script?: string;
  readonly replies?: Readonly<Record<string, string>>;
  readonly functions?: Readonly<Record<string, string>>;
  readonly fields?: Readonly<Record<string, readonly number[]>>;
  readonly made?: number;
  readonly keys: number;
  readonly stateHash: string;
  readonly session: number;
  readonly counted: string;
  readonly values: Readonly<Record<string, string>>;
}

const sha1 = (value: Uint8Array | null): string => createHash('sha1').update(value!).digest('hex');

const expectedOf = (release: string): Expected =>
  JSON.parse(readFileSync(join(released, release, 'expected.json'), 'utf8')) as Expected;

/**
 * Starts a node on the directory, and asks for its state as it was written. A node soon raises the data version,
 * which is part of the state. On a busy machine that can come first, and then this begins again.
 */
async function open(release: string, store: string, version: number): Promise<{ node: NodePlace; status: Status }> {
  // The time since the data was written would count as an outage.
  const { made } = expectedOf(release);
  const nodeArgs = made
    ? ['--import', new URL(`../../support/shifted-clock.mjs?ms=${made * 1_000}`, import.meta.url).href]
    : [];
  for (;;) {
    const directory = join(temporaryDirectory(), 'node');
    unpack(release, 'folder', directory);
    const node = new NodePlace({ id: 1, port: await freePort(), directory, nodeArgs, args: ['--store', store] });
    await node.start();
    // A read waits until the whole log is applied.
    const client = await Client.connect(node.address);
    await client.get('');
    client.close();
    const status = await node.status();
    if (status.version.active === version) return { node, status };
    await node.kill();
    removeDirectory(directory);
  }
}

async function expectUserAndScript({ port }: NodePlace, { user, script }: Expected): Promise<void> {
  if (!user || !script) return;
  const redis = new RespConnection(port);
  const key = `${user.reads}a`;
  const commands = [
    ['EVALSHA', script, '1', key],
    ['AUTH', user.name, user.password],
    ['GET', key],
    ['GET', 'count'],
  ];
  const replies: string[] = [];
  for (const words of commands) {
    redis.send(request(...words));
    replies.push(await redis.reply());
  }
  redis.close();
  expect(replies).toEqual(['$1\r\n1\r\n', '+OK\r\n', '$1\r\n1\r\n', expect.stringMatching(/^-NOPERM /)]);
}

async function expectCommandRules({ port }: NodePlace, { ruled }: Expected): Promise<void> {
  if (!ruled) return;
  const redis = new RespConnection(port);
  for (const name of ruled.names) {
    redis.send(request('AUTH', name, ruled.password));
    expect(await redis.reply()).toBe('+OK\r\n');
    for (const command of [...ruled.allowed, ...ruled.denied]) {
      redis.send(request(...command.split(' ')));
      expect(await redis.reply(), command).toMatch(ruled.denied.includes(command) ? /^-NOPERM / : /^[^-]/);
    }
  }
  redis.close();
}

async function expectValues(client: Client, expected: Expected): Promise<void> {
  const keys = Object.keys(expected.values);
  const values = await client.mget(...keys.map((key) => Buffer.from(key, 'base64')));
  expect(Object.fromEntries(keys.map((key, i) => [key, sha1(values[i]!)]))).toEqual(expected.values);
}

function connectTo({ port }: NodePlace) {
  const ca = process.env.DISTRIBUTED_TLS_CA;
  const db = connect(`127.0.0.1:${port}`, { timeoutMs: hangMs, ...(ca && { tls: { ca: readFileSync(ca, 'utf8') } }) });
  onTestFinished(() => db.close());
  return db;
}

async function expectJobs(node: NodePlace, { jobs }: Expected): Promise<void> {
  if (!jobs) return;
  const db = connectTo(node);
  expect(await db.xrange(jobs.dead)).toMatchObject([{ fields: { sourceError: expect.stringContaining(jobs.error) } }]);
  expect(await db.retryDeadLetters(jobs.stream, { from: jobs.dead })).toBe(1);
  const texts: string[] = [];
  db.work(jobs.stream, { group: jobs.group, backoff: { delayMs: 100 } }, ({ fields }) => void texts.push(fields.text!));
  await until('the jobs have run', hangMs, () => texts.length >= jobs.texts.length);
  expect(await db.unschedule(jobs.stream, jobs.waiting)).toBe(true);
  await db.close();
  expect(texts.sort()).toEqual(jobs.texts);
}

async function expectTable(node: NodePlace, { table }: Expected): Promise<void> {
  if (!table) return;
  const { name, unique, indexes, records, cursorAfterThree } = table;
  const db = connectTo(node);
  const people = db.table(defineTable(name, { schema: unchecked<Person>(), unique, indexes }));
  expect(await people.page('byRank', { limit: 3 })).toEqual({ items: records.slice(0, 3), next: cursorAfterThree });
  expect((await people.page('byRank', { after: cursorAfterThree })).items).toEqual(records.slice(3));
  expect(await people.verify()).toEqual({ records: records.length, missing: 0, extra: 0, invalid: [] });
  await db.close();
}

async function expectCoordination(node: NodePlace, { coordination }: Expected): Promise<void> {
  if (!coordination) return;
  const { lock, semaphore, lease, first, second, token } = coordination;
  const db = connectTo(node);
  const acquire = (name: string, id: string, ...options: string[]) =>
    db.command<[number] | null>('ACQUIRE', name, id, '60000', ...options);
  const third = 'c'.repeat(32);
  expect([await acquire(lock, third), await acquire(semaphore, third, 'PERMITS', '2')]).toEqual([null, null]);
  expect([(await acquire(lock, first))?.[0], await acquire(lock, second, 'WAIT', '0')]).toEqual([Number(token), null]);
  expect(await db.command('RENEW', first, '60000', lock, semaphore, lease)).toBe(3);
  expect(await db.command('RELEASE', first, lock)).toBe(1);
  expect((await acquire(lock, second))?.[0]).toBeGreaterThan(Number(token));
  await db.close();
}

/** It has to wait for the data version to rise. */
async function expectWritingScript({ port }: NodePlace): Promise<void> {
  const redis = new RespConnection(port);
  redis.send(request('EVAL', "return redis.call('rpush', 'first script', 1)", '0'));
  expect(await redis.reply()).toBe(':1\r\n');
  redis.close();
}

/** Declares a history of all keys, after enabling databases if the refusal asks for that. */
async function expectHistory(node: NodePlace): Promise<void> {
  const ask = (request: object) =>
    node.connect().then((client) => client.ask(`@cluster ${JSON.stringify(request)}`).finally(() => client.close()));
  await until('the history is declared', hangMs, async () => {
    const reply = await ask({ request: 'history', action: 'add', prefix: btoa('past/') });
    if (reply.includes('distributed cluster databases enable')) await ask({ request: 'databases' });
    return reply === '{"done":true}';
  });
  const db = connectTo(node);
  for (const value of ['old', 'new']) await db.set('past/a', value);
  const { versions } = await db.command<{ versions: object[] }>('HISTORY', 'KEY', 'past/a');
  expect(versions).toMatchObject([{ previous: 'old', value: 'new', author: 'default' }, { previous: null }]);
  await db.close();
}

/** A history that was declared before there were windows is kept, and etcd's leases still have their keys. */
async function expectOldHistory(node: NodePlace, { history }: Expected): Promise<void> {
  if (!history) return;
  const db = connectTo(node);
  const keys = history.leased.map(({ key }) => atob(key));
  expect(await db.command('HISTORY', 'LEASED', ...keys)).toEqual(keys);
  expect(await db.history.prefixes()).toContainEqual(expect.objectContaining({ prefix: 'h/', kind: 'kept' }));
  await db.close();
}

/** As `redis-cli` prints a reply into a pipe. */
const printed = (value: RespValue): string => (Array.isArray(value) ? value.map(printed).join('\n') : `${value ?? ''}`);

async function expectCollections({ port }: NodePlace, expected: Expected): Promise<void> {
  const { replies, functions, fields = {}, made = 0 } = expected;
  const redis = new RespConnection(port);
  const ask = async (command: string): Promise<RespValue> => {
    const words = command.split(' ');
    redis.send(request('SELECT', words[0] === '-n' ? words.splice(0, 2)[1]! : '0'));
    expect(await redis.reply()).toBe('+OK\r\n');
    redis.send(request(...words));
    return respValue(await redis.reply())!.value;
  };
  for (const [command, digest] of Object.entries({ ...replies, ...functions, ...expected.history?.replies }))
    expect(sha1(Buffer.from(printed(await ask(command)).trim(), 'latin1')), command).toBe(digest);
  for (const [command, dates] of Object.entries(fields)) {
    const found = (await ask(command)) as number[];
    // Expiry pauses while a cluster is stopped, so a date moves by up to that time.
    const maxShift = Math.abs(Date.now() / 1_000 - made) + 3_600;
    const unshifted = found.map((date, i) => (date > 0 && Math.abs(date - dates[i]!) <= maxShift ? dates[i] : date));
    expect(unshifted, command).toEqual(dates);
  }
  redis.close();
}

async function expectDirectory(release: string, store: 'wasm' | 'js'): Promise<void> {
  const expected = expectedOf(release);
  const { node, status } = await open(release, store, expected.version);
  try {
    // A new leader writes at once that etcd's leases begin again, so their state cannot be seen as it was written.
    expect(status).toMatchObject({ keys: expected.keys, ...(!expected.history && { stateHash: expected.stateHash }) });
    if (store === 'wasm') await expectWritingScript(node);
    const client = await Client.connect(node.address);
    await expectValues(client, expected);
    if (store === 'wasm') await expectCollections(node, expected);
    if (store === 'wasm') await expectTable(node, expected);
    if (store === 'wasm') await expectJobs(node, expected);
    if (store === 'wasm') await expectCoordination(node, expected);
    if (store === 'wasm') await expectUserAndScript(node, expected);
    if (store === 'wasm') await expectCommandRules(node, expected);
    expect(await client.session(expected.session)).toBe(expected.session);
    const count = BigInt(expected.counted);
    const answer = (integer: bigint) => ({ kind: 'integer', integer });
    expect(await client.once(1, ['INCR', 'once'])).toEqual(answer(count));
    expect(await client.once(2, ['INCR', 'once'])).toEqual(answer(count + 1n));
    client.close();
    if (store === 'wasm') await expectHistory(node);
    if (store === 'wasm') await expectOldHistory(node, expected);
    await node.kill();
    await node.start();
    const again = await Client.connect(node.address);
    expect(await again.incr('once', 0)).toBe(count + 1n);
    again.close();
  } finally {
    await node.kill();
    removeDirectory(node.directory);
  }
}

const opens = 'a node opens the data directory that %s wrote, finds all its data, and accepts writes';
it.each(releases)(`${opens} (store: wasm)`, (release) => expectDirectory(release, 'wasm'));
it.each(releases)(`${opens} (store: js)`, { tags: ['slow'] }, (release) => expectDirectory(release, 'js'));

async function expectArchive(release: string): Promise<void> {
  const [expected, folder] = [expectedOf(release), temporaryDirectory()];
  const node = new NodePlace({ id: 1, port: await freePort(), directory: join(folder, 'node') });
  onTestFinished(() => node.kill().then(() => removeDirectory(folder)));
  unpack(release, 'archive', join(folder, 'archive'));
  const moment = [join(folder, 'archive'), '--until', expected.archivedAt!];
  const verified = await runProgram(['backup', 'verify', ...moment, '--json']);
  expect(JSON.parse(verified.stdout)).toMatchObject({ keys: expected.keys, dataVersion: expected.version });
  expect(await runProgram(['backup', 'restore', ...moment, '--data-dir', node.directory])).toMatchObject({ code: 0 });
  await node.start();
  const client = await Client.connect(node.address);
  await expectValues(client, expected);
  client.close();
  await expectCollections(node, expected);
  await expectTable(node, expected);
  await expectJobs(node, expected);
  await expectUserAndScript(node, expected);
  await expectCommandRules(node, expected);
}

const archived = releases.filter((release) => expectedOf(release).archivedAt);
it.each(archived.slice(0, -1))('restores the archive that %s wrote', { tags: ['slow'] }, expectArchive);
it.each(archived.slice(-1))('restores the archive that %s wrote', expectArchive);
