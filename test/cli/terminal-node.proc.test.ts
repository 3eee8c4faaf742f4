/** The CLI on a real terminal of a given width, with a real node. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { Cluster, runProgram, until } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
let other: LineClient;
let address: string;
const odd = String.raw`"\u001b[2J\u009b\u202e\udcff"`;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  address = cluster.nodes[0]!.address;
  other = await cluster.nodes[0]!.connect();
  await other.askAll([
    `MSET user:1 "Ada Lovelace, the first programmer of all" user:2 ${'漢'.repeat(20)} "user:3 x" ${odd}`,
    'SET json {"a":[1]}',
    'HSET hash name Ada',
    `MSET ${Array.from({ length: 100 }, (_, n) => `many:a${n} 1`).join(' ')} many:b 1`,
  ]);
});
afterAll(async () => {
  other.close();
  await cluster.stop();
});

async function open(columns: number, flags: readonly string[] = [], env = {}) {
  const args = ['cli', address, ...flags];
  const terminal = new PseudoTerminal(args, { DISTRIBUTED_HISTORY: '', ...env }, undefined, undefined, columns);
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  /** Types a line on an empty screen, and returns the lines of the reply. */
  const ask = async (line: string): Promise<string[]> => {
    terminal.type('clear\r');
    await until('the screen is empty', 15_000, () => terminal.screen === '>');
    terminal.type(`${line}\r`);
    await terminal.shows('\n>');
    return terminal.screen.split('\n').slice(1, -1);
  };
  const margin = (text: string) => until(`the margin has ${text}`, 15_000, () => terminal.margin === text);
  return { terminal, ask, margin };
}

const tables = {
  80: [
    'key       value',
    'user:1    Ada Lovelace, the first programmer of all',
    `user:2    ${'漢'.repeat(20)}`,
    `user:3 x  ${odd}`,
  ],
  40: [
    'key       value',
    'user:1    Ada Lovelace, the first',
    '          programmer of all',
    `user:2    ${'漢'.repeat(15)}`,
    `          ${'漢'.repeat(5)}`,
    `user:3 x  ${odd}`,
  ],
};

describe.each([80, 40] as const)('at %i columns', (columns) => {
  it('lays out replies', async () => {
    const { ask } = await open(columns);
    expect((await ask('RANGE user: user; VALUES')).slice(0, -1)).toEqual(tables[columns]);
    expect(await ask('KEYS user:')).toEqual(['1) "user:1"', '2) "user:2"', '3) "user:3 x"']);
    expect(await ask('GET json')).toEqual(['{', '  "a": [', '    1', '  ]', '}']);
    expect(await ask('HGETALL hash')).toEqual(['field  value', 'name   Ada']);
    expect((await ask('MEMBERS')).map((line) => line.trim().split(/ +/))).toEqual([
      ['id', 'address', 'role'],
      ['1', address, 'leader'],
    ]);
    expect((await ask('leader')).join(' ')).toMatch(`node 1 at ${address}, in term`);
    expect((await ask('STATUS')).join('\n')).toMatch(/^leader +node 1 at .*\nmemory +\d.*\nSTATUS ALL shows/s);
    expect((await ask('STATUS ALL')).join('\n')).toMatch(/^id +1\nrole +leader\n.*\nmemory\n {2}logical +\d+\n/s);
    expect((await ask('HELP')).join('\n')).toMatch(/^hashes\s+HSET /m);
    expect((await ask('KEYS *')).join(' ')).toBe(
      '(empty) (KEYS takes a prefix, not a pattern: KEYS alone lists all keys)',
    );
    expect((await ask('MULTI')).join(' ')).toMatch(/^\(MULTI is sent as BEGIN: .* OK$/);
    expect(await ask('DISCARD')).toEqual(['OK']);
    expect((await ask('HELP EXEC')).join(' ')).toMatch(/^BEGIN .* keys of every type.* EXEC rolls back/);
  });

  it('shows the node and the open transaction in the prompt, and key completion leaves the transaction intact', async () => {
    const { terminal, ask, margin } = await open(columns);
    await margin(address);
    terminal.type('SET a');
    await terminal.shows(
      `> SET a value${columns === 80 ? ' [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] [NX|XX|IFEQ old] [GET]' : ''}`,
    );
    terminal.type('\x15');
    await ask('BEGIN');
    await margin(`transaction on ${address}`);
    expect(terminal.output).toContain('\x1b[33m>\x1b[0m ');
    await terminal.complete('TYPE us');
    await terminal.shows('> TYPE user:');
    await terminal.complete();
    await terminal.shows('user:1      user:2      "user:3 x"\n> TYPE user:');
    await terminal.complete('3');
    await terminal.shows('> TYPE "user:3 x"');
    // The keys that are listed all begin with many:a.
    await terminal.complete('\x15TYPE ma');
    await terminal.shows('> TYPE many:');
    terminal.type('\x15');
    await other.askAll(['SET many:0 1', 'DEL many:0', `SET many:${columns} 1`]);
    expect(await ask('SET written 1')).toEqual(['OK']);
    expect(await ask('COMMIT')).toEqual(['OK']);
    await other.ask(`DEL many:${columns}`);
    await margin(address);
  });

  it('searches the history, even for a command that wraps over several rows', async () => {
    const { terminal, ask } = await open(columns);
    const long = `ECHO one-${'x'.repeat(columns)}`;
    for (const line of [long, 'ECHO one', 'PING']) await ask(line);
    terminal.type('draft\x12ONE');
    await terminal.shows('PONG\n(search: ONE) ECHO one');
    terminal.type('\x12');
    await until('the older line', 15_000, () => terminal.screen.replaceAll('\n', '').endsWith(`ONE) ${long}`));
    terminal.type('?');
    await until('no match', 15_000, () => terminal.screen.includes('PONG\n(no match: ONE?) ECHO one-'));
    terminal.type('\x07');
    await terminal.shows('PONG\n> draft');
    terminal.type('\x12echo\r');
    await terminal.shows('PONG\n> ECHO one\n"one"\n>');
  });
});

it('cancels a blocking command on Ctrl-C, without popping an element', async () => {
  const { terminal, ask } = await open(80);
  terminal.type('BLPOP queue 0\r');
  await terminal.shows('(waiting; Ctrl-C ends the wait)\n');
  await until('it blocks', 15_000, async () => (await other.ask('INFO clients')).includes('blocked_clients:1'));
  terminal.type('\x03');
  await terminal.shows('^C\nERR interrupted the wait was ended; nothing was done\n>');
  await other.ask('RPUSH queue a');
  expect(await ask('LPOP queue')).toEqual(['"a"']);
});

it('says after an error that the transaction has failed', async () => {
  const { terminal, ask } = await open(80);
  await ask('BEGIN');
  terminal.type('INCR json\r');
  await terminal.shows('(the transaction has failed, and cannot commit; ROLLBACK leaves it)\n(failed)>');
  terminal.type('PING\r');
  await terminal.shows('PONG\n(failed)>');
  terminal.type('ROLLBACK\r');
  await terminal.shows('OK\n>');
  expect((await ask('INCR json')).join(' ')).not.toContain('ROLLBACK');
});

it('prints unformatted protocol replies with --raw, and no colours with NO_COLOR', async () => {
  const { terminal, ask } = await open(80, ['--raw'], { NO_COLOR: '1' });
  expect(await ask('MGET json "user:3 x"')).toEqual([String.raw`["{\"a\":[1]}",${odd}]`]);
  expect(terminal.output).not.toMatch(/\x1b\[3\dm/);
});

it('completes keys as the logged-in user, and reports a denial', async () => {
  expect(await other.ask('ACL SETUSER app on >secret ~user:* +@all')).toBe('OK');
  const { terminal, ask } = await open(80);
  expect(await ask('AUTH app secret')).toEqual(['OK']);
  await terminal.complete('TYPE user:3');
  await terminal.shows('> TYPE "user:3 x"');
  await terminal.complete('\x15TYPE js');
  await terminal.shows(')\n> TYPE js');
  expect(terminal.screen).toContain('(no keys to complete: ERR denied ');
});

it('does not reformat replies that go to a pipe', async () => {
  const { stdout } = await runProgram(['cli', address], { input: 'MGET "user:3 x"\nKEYS *\n' });
  expect(stdout).toBe('["\\u001b[2J\\u009b\\u202e\\udcff"]\n[]\n');
});

it('get escapes control characters on a terminal', async () => {
  const terminal = new PseudoTerminal(['get', 'user:3 x', '--at', address]);
  expect(await terminal.exited).toBe(0);
  expect(terminal.screen).toMatch(/^"\\u001b\[2J\S+\\udcff"\n$/);
});

it.each(['list', 'watch'])('%s explains that its prefix is not a pattern', async (verb) => {
  const terminal = new PseudoTerminal([verb, 'user:*', '--at', address], {}, undefined, undefined, 200);
  onTestFinished(() => terminal.kill());
  await terminal.shows('is a prefix, in which * is an ordinary character\n');
});

it('shows the database in the prompt, and completes its keys', async () => {
  const { terminal } = await open(80);
  terminal.type('SELECT 7\rSET seventh 1\r');
  await terminal.shows('OK\nOK\n[7]>');
  await terminal.complete('GET sev');
  await terminal.shows('[7]> GET seventh [STALE]');
});

describe("a write to a table's key", () => {
  const question = 'Bypass the table? [y/N]';
  beforeAll(async () => void (await other.askAll(['SET t#catalog {"format":1,"indexes":[]}'])));

  it.each([
    ['y\r', 'OK', '"new"'],
    ['n\r', 'bypass the table', '"old"'],
    ['\r', 'bypass the table', '"old"'],
    ['\x03', 'bypass the table', '"old"'],
    ['PING\r', 'PONG', '"old"'],
  ])('asks first, and handles the answer %j', async (answer, reply, value) => {
    await other.askAll(['SET t#r/1 old']);
    const { terminal, ask } = await open(200);
    terminal.type('MSET plain 1 t#r/1 new\r');
    await terminal.shows(`table put --at ${address} t JSON)\n${question}`);
    terminal.type(answer);
    await terminal.shows(`${reply}\n>`);
    expect(await ask('GET t#r/1')).toEqual([value]);
  });

  it('rolls a pasted transaction back if it is declined', async () => {
    const { terminal } = await open(200);
    terminal.type('BEGIN\rSET half 1\rDEL "t#r/a b"\rCOMMIT\r');
    await terminal.shows(`table delete --at ${address} t 'a b')\n${question}`);
    terminal.type('n\r');
    await terminal.shows('this command failed: DEL "t#r/a b"\n>');
    expect(await other.askAll(['GET half'])).toEqual(['(nil)']);
  });

  it('is reported as not sent after Ctrl-D', async () => {
    const { terminal } = await open(200);
    terminal.type('ATOMIC DEL t#catalog\r');
    await terminal.shows(question);
    terminal.type('\x04');
    expect(await terminal.exited).toBe(1);
    expect(terminal.screen).toContain('this command was not sent: ATOMIC');
  });

  it('is not confused with a read, a value or an ordinary key, and passes in a pipe', async () => {
    const { ask } = await open(200);
    for (const line of ['COPY t#catalog copy', 'ATOMIC IFEXISTS t#catalog SET a t#r/1', 'MSET t#x 1 none#r/1 1'])
      expect((await ask(line)).join()).not.toMatch(/ERR|table/);
    expect(await runProgram(['cli', address], { input: 'SET t#r/2 1\n' })).toMatchObject({
      stdout: 'OK\n',
      stderr: '',
    });
  });
});
