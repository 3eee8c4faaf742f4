/** `get`, `set`, `del`, `list` and `lock`, as a shell script uses them. */
import { execFile, execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import {
  Cluster,
  freePort,
  Program,
  program,
  quickStart,
  removeDirectory,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';

let cluster: Cluster;
let client: LineClient;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  client = await cluster.nodes[0]!.connect();
});
afterAll(async () => {
  client.close();
  await cluster.stop();
});

/** Runs a script in which `d` is the program. Resolves with its output, errors included. */
function shell(script: string): Promise<string> {
  const env = { ...quickStart(), DISTRIBUTED_AT: cluster.nodes[0]!.address, NODE: process.execPath, MAIN: program };
  const whole = `d() { "$NODE" "$MAIN" "$@"; }; exec 2>&1; ${script}`;
  return new Promise((resolve) =>
    execFile('sh', ['-c', whole], { env, cwd: cluster.directory }, (_, out) => resolve(out)),
  );
}

it.concurrent('set and get keep every byte', async () => {
  const bytes = Buffer.from(Array.from({ length: 257 }, (_, n) => (n < 256 ? n : 10)));
  writeFileSync(join(cluster.directory, 'in'), bytes);
  const json = await shell('d set bytes --ttl 1h < in && d get bytes > out && d get bytes --json');
  expect(readFileSync(join(cluster.directory, 'out'))).toEqual(bytes);
  expect(JSON.parse(json)).toEqual({
    key: 'bytes',
    valueBase64: bytes.toString('base64'),
    revision: expect.any(Number),
  });
  expect(await client.ask('TTL bytes')).toMatch(/^\(integer\) 3\d{3}$/);
});

it.concurrent('a missing key gives exit code 1', async () => {
  await client.ask('SET there 1');
  const script = 'd get none; echo $?; d set there 2 --if-absent; echo $?; d del there none --json; echo $?';
  expect(await shell(script)).toBe('1\n1\n{"deleted":1}\n1\n');
});

it.concurrent('cli and status take --at too', async () => {
  const output = await shell('echo PING | d cli --at $DISTRIBUTED_AT; cd /; d status --at $DISTRIBUTED_AT');
  expect(output).toMatch(new RegExp(`^PONG\n.*\n +1 +${cluster.nodes[0]!.address} +leader`));
});

it.concurrent('an error prints one line and gives exit code 3', async () => {
  await client.ask('HSET hash a 1');
  const dead = `127.0.0.1:${await freePort()}`;
  const script = `d get hash; echo $?; d get a --at ${dead}; echo $?; d get a --tls-ca none.pem; echo $?`;
  expect((await shell(script)).split('\n3\n')).toEqual([
    expect.stringMatching(/^distributed: the key "hash" holds a collection, .*$/),
    `distributed: no node answers: ${dead}: connection refused`,
    expect.stringMatching(/^distributed: .*none\.pem.*$/),
    '',
  ]);
});

it.concurrent('list reads all pages, and exits quietly when its reader closes the pipe', async () => {
  const keys = Array.from({ length: 5_000 }, (_, n) => `page/${`${n}`.padStart(40, '0')}`);
  await client.ask(`MSET ${keys.map((key) => `${key} 1`).join(' ')}`);
  expect(await shell('d list page/')).toBe(`${keys.join('\n')}\n`);
  expect(await shell('(d list page/; echo $? > code) | head -n 1; cat code')).toBe(`${keys[0]}\n0\n`);
});

it.concurrent('list quotes keys and values that would break the line format, unless -0 is given', async () => {
  await client.ask(String.raw`MSET "odd/a\nb" "" odd/c "d e"`);
  expect(await shell('d list odd/ --values; d list odd/ -0 --limit 1')).toBe('"odd/a\\nb"\t""\nodd/c\td e\nodd/a\nb\0');
});

it.concurrent('list -0 refuses a key or value that contains a NUL byte', async () => {
  await client.ask(String.raw`MSET "zero/key\u0000other" 1 zero/value "a\u0000b"`);
  const output = await shell('d list zero/key -0; echo $?; d list zero/value -0 --values; echo $?');
  expect(output).toMatch(/^(distributed: -0 cannot print "zero.*\n3\n){2}$/);
});

it.concurrent('lock asks for -- instead of running a command whose flags it has consumed', async () => {
  const output = await shell('d lock flags echo a --timeout 5s; echo $?; d lock flags --timeout 5s echo b');
  expect(output).toMatch(/^distributed: put -- before the command.*\n2\nb\n$/);
});

it.concurrent('a TTL or a wait needs a unit', async () => {
  const output = await shell('d set unit 1 --ttl 30; echo $?; d lock unit --wait 30 -- true; echo $?');
  expect(output).toMatch(/^(distributed: .*It needs a unit, such as 30s or 30ms.*\n2\n){2}$/);
});

it.concurrent('lock passes stdin and the fencing token to the command, returns its exit code, and releases the lock', async () => {
  const inner = 'cat; echo $DISTRIBUTED_LOCK_TOKEN; "$NODE" "$MAIN" lock job --wait 0 -- true; echo $?; exit 7';
  const output = await shell(
    `echo in | d lock job -- sh -c '${inner}'; echo $?; d lock job --wait 0 -- ./none; echo $?`,
  );
  expect(output.replace(/^in\n\d+\n/, '')).toBe(
    'distributed: the lock "job" is taken\n124\n7\ndistributed: cannot run "./none": not found\n127\n',
  );
  expect(await client.ask('COUNT job')).toBe('(integer) 0');
});

it.concurrent('lock reports a signal that Node.js has no name for', async () => {
  const script = `for s in 34 64 9; do d lock signal -- sh -c "kill -$s \\$\\$"; echo $?; done`;
  expect(await shell(script)).toBe('162\n192\n137\n');
});

/** Prints 0 if the output of the shell is blocking. Otherwise `cat` would fail beside a slow reader. */
const printMode = 'echo $(( $(sed -n "s/^flags:.//p" /proc/$$/fdinfo/1) & 04000 ))';

it.concurrent.each([
  ['a waiting lock', 'pipe', 'lock mode1 -- true', 'mode1'],
  ['a waiting lock', 'socket', 'lock mode2 -- true', 'mode2'],
  ['another command', 'pipe', 'cli --at $DISTRIBUTED_AT < mode3.commands', 'mode3'],
])("%s leaves the lock holder's %s in blocking mode", async (_, kind, other, name) => {
  const path = (end: string) => join(cluster.directory, `${name}.${end}`);
  execFileSync('mkfifo', [path('held'), path('go')]);
  writeFileSync(path('commands'), `SET ${name}-key 1\nBLPOP ${name}-list 60\n`);
  const output = shell(`{
    d lock ${name} -- sh -c 'echo > ${name}.held; read go < ${name}.go; ${printMode}' &
    read held < ${name}.held; d ${other}; wait
  } ${kind === 'pipe' ? '2>&1 | cat' : ''}`);
  // A waiter has two keys.
  const count = other.startsWith('lock') ? 3 : 2;
  await until('both run', 60_000, async () => (await client.ask(`COUNT ${name}`)) === `(integer) ${count}`);
  await writeFile(path('go'), '\n');
  await until('the lock is free', 60_000, async () => (await client.ask(`COUNT "${name}\\u0000"`)) === '(integer) 0');
  await client.ask(`RPUSH ${name}-list end`);
  expect(await output).toMatch(/^(OK\n)?0\n/);
});

it('del --prefix deletes only after a confirmation', async () => {
  await client.ask('MSET old/a 1 "old/\\udcff" 1 older 1');
  await client.ask('HSET old/h a 1');
  expect(await shell('d del --prefix old/; echo $?')).toMatch(/would delete 3 keys .* pass --yes\n2\n$/);
  expect(await shell('d del --prefix "" --yes; echo $?')).toMatch(/must not be empty.*\n2\n$/);
  expect(await shell('d del older --prefix old/ --yes; echo $?')).toMatch(/either keys or --prefix\n2\n$/);
  expect(await shell('d del --prefix a --prefix old/ --yes; echo $?')).toMatch(/once for each prefix.*\n2\n$/s);
  expect(await shell('d del --prefix --yes; echo $?')).toMatch(/prefix is missing.*\n2\n$/s);
  expect(await shell(`d del --prefix "$(printf 'old/\\377')" --yes; echo $?`)).toMatch(/not UTF-8.*\n2\n$/s);
  const answer = (text: string) =>
    shell(`echo ${text} | script -qec '"$NODE" "$MAIN" del --prefix old/a' /dev/null; echo $?`);
  expect(await answer('n')).toMatch(/Delete 1 key with the prefix "old\/a"\?.*nothing was deleted\s+1\n$/s);
  expect(await answer('y')).toMatch(/1\s+0\n$/);
  expect(await shell('d del --prefix old/ --yes --json; d list old')).toBe('{"deleted":2}\nolder\n');
});

it('du totals match MEMORY USAGE, across several pages and for each kind of record', async () => {
  const many = (count: number, word: (n: number) => string) =>
    Array.from({ length: count }, (_, n) => word(n)).join(' ');
  await client.ask(`MSET ${many(4_500, (n) => `dü/many:${n} 1`)} dü/plain 1 dü/tiny/a 1 "dü/z\\u001b\\udcff/a" 1`);
  await client.ask('SETRANGE dü/big/string 3000000 x');
  for (const key of ['list', 'trimmed']) await client.ask(`RPUSH dü/big/${key} ${many(9_000, () => 'x'.repeat(100))}`);
  await client.ask('LTRIM dü/big/trimmed 0 999');
  await client.ask('HSET dü/big/hash a 1');
  expect(await client.ask('RANGE dü/big/t dü/big/u SIZES')).toContain('[["dü/big/trimmed",null]]');
  const sizes: number[] = [];
  for (const key of ['string', 'list', 'trimmed', 'hash'])
    sizes.push(Number((await client.ask(`MEMORY USAGE dü/big/${key}`)).split(' ')[1]));
  const big = sizes.reduce((sum, size) => sum + size);
  expect(JSON.parse(await shell('d du dü/ --top 2 --json'))).toEqual({
    keys: 4_507,
    bytes: big + 4_503 * 80,
    prefixes: [
      { prefix: 'dü/big/', keys: 4, bytes: big },
      { prefix: 'dü/many:', keys: 4_500, bytes: 4_500 * 80 },
    ],
    others: { keys: 3, bytes: 240 },
    largest: [
      { key: 'dü/big/string', bytes: sizes[0] },
      { key: 'dü/big/list', bytes: sizes[1] },
    ],
  });
  expect(await shell('d du dü/')).toMatch(/4,500 {2}dü\/many:\n.*z\\u001b\\udcff\/"\n.*4,507 {2}\(total\)/s);
});

it('RANGE refuses SIZES with values, and in a transaction', async () => {
  expect(await client.ask('RANGE a b SIZES REVISIONS')).toMatch(/^ERR syntax RANGE takes SIZES only/);
  await client.ask('BEGIN');
  expect(await client.ask('RANGE a b SIZES')).toMatch(/^ERR syntax RANGE takes SIZES only/);
  await client.ask('ROLLBACK');
});

it('lock stores the host, pid and label of its holder', async () => {
  const cli = '"$NODE" "$MAIN" cli --at "$DISTRIBUTED_AT"';
  const page = await shell(`echo RANGE named namee VALUES | d lock named --label May -- ${cli}`);
  expect(JSON.parse(page).entries[0][1]).toMatch(/^\d{16} holder:\{"host":".+","pid":\d+,"label":"May","permits":1\}$/);
});

it('set --if-revision writes only at that revision', async () => {
  await client.ask('SET cas a');
  const [[, revision]] = JSON.parse(await client.ask('ENTRY cas')).entries;
  const set = (value: string) => `d set cas ${value} --if-revision ${revision} --ttl 1h; echo $?`;
  expect(await shell(`${set('b')}; ${set('c')}; d get cas`)).toBe('0\n1\nb');
  expect(await client.ask('TTL cas')).toMatch(/^\(integer\) 3\d{3}$/);
});

it('locks shows the holders and waiters of a semaphore, and releases only the one that is named', async () => {
  const acquire = (n: number) =>
    client.ask(`ACQUIRE pool ${`${n}`.repeat(24)} 600000 PERMITS 2 VALUE me WAIT 0 WITHTOKEN`);
  const tokens = [];
  for (const n of [1, 2, 3]) tokens.push(Number(/\d+/.exec(await acquire(n))));
  await client.ask(`LEASE pooled up ${'1'.repeat(24)} 600000`);
  const states = async (script: string) => (await shell(script)).match(/(?<="name":"pool.*"state":")\w+/g);
  expect(await states('d locks --json')).toEqual(['holds', 'holds', 'waits']);
  expect(await shell('d lock pool --permits 2 --wait 0 -- true; echo $?')).toMatch(/taken\n124\n$/);
  expect(await shell('d lock pool --permits 4 --wait 0 -- true; echo $?')).toMatch(/taken\n124\n$/);
  expect(await shell('d lock two --permits 2 -- "$NODE" "$MAIN" lock two --permits 4 --wait 0 -- echo ran')).toBe(
    'ran\n',
  );
  expect(await shell('d locks pool --release; echo $?')).toMatch(/2 holders; choose one with --token\n2\n$/);
  const release = `d locks pool --release --token ${tokens[0]}`;
  expect(await shell(`${release}; ${release}; echo $?`)).toMatch(
    /^name +token +state.*\npool +\d+ +released +me\n1\n$/,
  );
  expect(await acquire(3)).toMatch(/^\[/);
});

it('lock --value campaigns in an election', async () => {
  const output = await shell(
    'd lock chief --value web-1 -- "$NODE" "$MAIN" locks chief --json; d locks chief; echo $?',
  );
  expect(output).toMatch(/^\{"name":"chief","token":\d+,"state":"holds","value":"web-1"\}\n1\n$/);
});

it('lock asks for the unit of --ttl', async () => {
  expect(await shell('d lock unit --ttl 3600 -- true; echo $?')).toMatch(/needs a unit, such as 3600s.*\n2\n$/);
});

/** Counts its SIGTERMs, and takes longer to drain than the fifth of a TTL that the leftovers of a command have. */
const server = `let count = 0;
process.on('SIGTERM', () => count++ || setTimeout(() => { console.log('drained after', count); process.exit(); }, 3500));
setInterval(() => {}, 1000);
console.log('ready');`;

it.concurrent.for([
  ['register', 'node server.cjs; true'],
  ['register', 'exec node server.cjs'],
  ['lock', 'node server.cjs; true'],
])('SIGTERM to %s reaches the server of npm start once, and lets it drain: %s', async ([verb, start], {
  onTestFinished,
}) => {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  writeFileSync(join(cwd, 'server.cjs'), server);
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts: { start } }));
  const names = verb === 'lock' ? [cwd] : [cwd, 'up'];
  const args = [verb!, ...names, '--at', cluster.nodes[0]!.address, '--', 'npm', 'start', '--silent'];
  const run = new Program(args, { cwd, env: { npm_config_update_notifier: 'false' } });
  await until('the start', 60_000, () => run.stdout.includes('ready'));
  run.signal('SIGTERM');
  await run.finish();
  expect(run.stdout).toBe('ready\ndrained after 1\n');
});

it('register keeps its key while the command runs, and deletes it as soon as it is told to stop', async () => {
  const command = `sh -c '"$NODE" "$MAIN" get api/1; exit 7'`;
  expect(await shell(`d register api/1 up -- ${command}; echo $?; d get api/1; echo $?`)).toBe('up7\n1\n');
  expect(await shell('d register api/1 -- echo hello; echo $?')).toMatch(/takes a key and a value.*\n2\n$/);
  const script = 'trap "echo draining" TERM; echo ready; until [ -e stop ]; do sleep 0.1; done';
  const args = ['register', 'api/2', 'up', '--at', cluster.nodes[0]!.address, '--', 'sh', '-c', script];
  const run = new Program(args, { cwd: cluster.directory });
  await until('the start', 60_000, () => run.stdout.includes('ready'));
  expect(await client.ask('GET api/2')).toBe('"up"');
  run.signal('SIGTERM');
  await until('the deletion', 10_000, async () => (await client.ask('GET api/2')) === '(nil)');
  writeFileSync(join(cluster.directory, 'stop'), '');
  expect([await run.finish(), run.stdout]).toMatchObject([{ code: 0 }, 'ready\ndraining\n']);
});
