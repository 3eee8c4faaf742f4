/** The CLI runs what was typed, exactly, or nothing: from a pipe, at the prompt, and from arguments. */
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { Cluster, hangMs, Program, runProgram, until } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';
import { fakeNode, ScriptRun } from './script-run.js';

let cluster: Cluster;
let other: LineClient;
let address: string;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  other = await cluster.nodes[0]!.connect();
  address = cluster.nodes[0]!.address;
});
beforeEach(() => other.askAll(['FLUSHALL', 'MSET tmp 1 users 2']));
afterAll(async () => {
  other.close();
  await cluster.stop();
});

const pipe = (input: string | Buffer) => runProgram(['cli', address], { input });
const expectUnchanged = async () => expect(await other.ask('KEYS')).toBe('["tmp","users"]');
const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

async function open(args = ['cli', address]): Promise<PseudoTerminal> {
  const terminal = new PseudoTerminal(args, { DISTRIBUTED_HISTORY: '' });
  onTestFinished(() => terminal.kill());
  await terminal.shows(args[0] === 'cli' ? '>' : ':');
  return terminal;
}

/** Texts in which a line looks like a command, but was not meant to run here. */
const foreignTexts = [
  ['RESP', '*3\r\n$3\r\nSET\r\n$1\r\na\r\n$8\r\nFLUSHALL\r\n'],
  ['the output of etcdctl get', 'jobs/next\nFLUSHALL\n'],
  ['a dump of memcached', 'set k 0 0 9\r\nDEL users\r\n'],
  ['prose', 'Never run this:\n\n    FLUSHALL\n'],
  ['YAML', 'set: |\n  DEL users\n'],
  ['a refused SELECT', 'SELECT 99\nFLUSHDB\n'],
  ['a mistyped SELECT', 'SELCT 1\nFLUSHDB\n'],
  ['a SELECT with a comment', 'SELECT 1 # staging\nFLUSHDB\n'],
  ['a SELECT in a transaction', 'BEGIN\nSELECT 1\nROLLBACK\nFLUSHDB\n'],
] as const;

describe('a script', () => {
  it.each([
    ['DEL tmp # but not users', '"#"'],
    ['DEL tmp users\t#\r', '"#"'],
    ['DEL tmp #\u00a0but not users', '"#"'],
    ['SUBSCRIBE news # and more', '"#"'],
    ['SORT tmp STORE #', '"#"'],
    ["SET caf\u00e9 'hello\nFLUSHALL\n'", 'double quotes'],
    ['SET a [\nFLUSHALL\n]', 'double quotes'],
    ['SET a "one\nFLUSHALL\n"', 'double quotes'],
    ['DEL a\rGET users', 'LF'],
  ])('ends at %j, and names the remedy', async (line, remedy) => {
    const { code, stdout, stderr } = await pipe(`PING\n${line}\nSET later 1\n`);
    expect([code, stdout]).toEqual([1, expect.stringMatching(`^PONG\nERR syntax .*${remedy}.*\n$`)]);
    expect(stderr).toContain('stopped at the error in line 2');
    await expectUnchanged();
  });

  it('refuses an open single quote in a line that is not UTF-8', async () => {
    expect((await pipe(latin1("SET a 'caf\xe9\n"))).code).toBe(1);
    await expectUnchanged();
  });

  it('runs a # or a single quote that can only be data', async () => {
    const lines = ['# comment', 'RPUSH l "#" #1 a# voil\u00e0# "b # c" O\'Brien', 'sort l BY nosort get # GET #'];
    const { code, stdout, stderr } = await pipe(lines.join('\r\n'));
    const elements = ['#', '#1', 'a#', 'voil\u00e0#', 'b # c', "O'Brien"].flatMap((element) => [element, element]);
    expect([code, stdout, stderr]).toEqual([0, `(integer) 6\n${JSON.stringify(elements)}\n`, '']);
  });

  it.each(foreignTexts)('runs nothing after %s', async (_, text) => {
    expect(await pipe(text)).toMatchObject({ code: 1, stderr: expect.stringContaining('stopped at the error') });
    await expectUnchanged();
  });

  it('goes on after other errors, and after each SELECT of a long script', async () => {
    const part = `SELECT 1\nGET\nSET a ${'x'.repeat(1_000)}\nSELECT 0\nINCR tmp\n`;
    expect(await pipe(part.repeat(200))).toMatchObject({ code: 1, stderr: '' });
    expect(await other.ask('MGET tmp a')).toBe('["201",null]');
  });

  it('goes on after a command that only the node knows', async () => {
    const { node } = await fakeNode();
    node.script = (line) => (line === 'NEWER' ? 'OK' : undefined);
    const run = new ScriptRun(node);
    expect([await run.end('NEWER\nPING\n'), run.replies]).toEqual([0, ['OK', 'PONG']]);
  });

  it.each([
    ['half a surrogate pair', Buffer.from('\ufeffSET a \ud83d!\n', 'utf16le')],
    ['no byte-order mark', Buffer.from('DEL users\n', 'utf16le')],
    ['no byte-order mark, and the other byte order', Buffer.from('DEL users\n', 'utf16le').swap16()],
    ['half a character at its end', Buffer.from('\ufeffDEL users2', 'utf16le').subarray(0, -1)],
  ])('in UTF-16 is refused if it has %s', async (_, input) => {
    expect(await pipe(input)).toMatchObject({ code: 1, stderr: expect.stringMatching(/^[^\n]*UTF-16[^\n]*\n$/) });
    await expectUnchanged();
  });

  it('gets all keys from KEYS, unless it has a LIMIT', async () => {
    await other.ask(`MSET ${Array.from({ length: 1_001 }, (_, n) => `limit${n} 1`).join(' ')}`);
    const lines = ['KEYS', 'keys limit\r', 'KEYS AFTER LIMIT', 'KEYS limit 7', 'KEYS l "limit" 8 AFTER a'];
    const { code, stdout, stderr } = await pipe(`${lines.join('\n')}\n`);
    const counts = stdout.split('\n', lines.length).map((reply) => JSON.parse(reply).length);
    expect([code, counts, stderr]).toEqual([0, [1_003, 1_001, 1_003, 7, 8], '']);
  });

  it('gets an error from KEYS if even the longest listing may lack keys', async () => {
    const { node } = await fakeNode();
    node.script = (line) => (line.startsWith('KEYS') ? JSON.stringify(Array(1_000_000).fill('k')) : undefined);
    const run = new ScriptRun(node);
    expect(await run.end('KEYS\nKEYS LIMIT 1000000\n')).toBe(1);
    expect(run.replies.map((reply) => reply.slice(0, 13))).toEqual(['ERR too-large', '["k","k","k",']);
  });

  it('gets controls as escapes, in values and in errors', async () => {
    const value = String.raw`"é\u007f\u009b\u202e\u2028"`;
    const { stdout } = await pipe(`SET a ${value}\nGET a\nINCR a ${value}\n`);
    expect(stdout.split('\n')).toEqual(['OK', value, expect.stringContaining(value), '']);
  });
});

describe('the prompt', () => {
  it.each(['DEL tmp # but not users', 'SUBSCRIBE news # and more'])('refuses %s', async (line) => {
    const terminal = await open();
    terminal.type(`${line}\r`);
    await terminal.shows('"#"\n>');
    await expectUnchanged();
  });

  describe.each([
    ['with marks', (text: string) => `\x1b[200~${text}\x1b[201~`],
    ['without marks', (text: string) => text],
  ])('stops a paste %s', (_, paste) => {
    it.each(foreignTexts)('after %s, until Ctrl-C drops the rest', async (_, text) => {
      const terminal = await open();
      terminal.type(paste(text));
      await terminal.shows('(stopped)>');
      terminal.type('\x03ROLLBACK\rCOUNT\r');
      await terminal.shows('(integer) 2\n>');
    });
  });

  it('stops the part of a paste that arrives after the error, and exits with 1', async () => {
    const terminal = await open();
    terminal.type('\x1b[200~SELECT 99\r');
    await until('the refusal', hangMs, () => terminal.screen.includes('ERR '));
    terminal.type('FLUSHDB\r\x1b[201~\x04');
    expect(await terminal.exited).toBe(1);
    await expectUnchanged();
  });

  it('refuses what a Latin-1 terminal sends, and takes U+FFFD as an escape', async () => {
    const terminal = await open();
    terminal.child.stdin!.write(latin1('SET caf\xe9 1\r'));
    await until('the refusal', hangMs, () => /ERR syntax .*not UTF-8/s.test(terminal.screen));
    await expectUnchanged();
    await other.ask('SET caf\ufffd 7');
    await terminal.complete('GET caf');
    await terminal.shows('GET "caf\\ufffd"');
    terminal.type('\r');
    await terminal.shows('"7"\n>');
  });
});

describe('an error shows an invisible character as an escape', () => {
  it('from a pipe', async () => {
    expect((await pipe('GET\u00a0a\u200b\u{e0041}\n')).stdout).toContain(String.raw`"GET\u00a0a\u200b\udb40\udc41"`);
  });

  it('at the prompt', async () => {
    const terminal = await open();
    terminal.type('BEGIN\rINCR tmp 1\u00a00\rCOMMIT\r');
    await terminal.shows('INCR tmp 1\\u00a00\n>');
    expect(terminal.screen).toContain('not "1\\u00a00"');
  });

  it('in an argument', async () => {
    expect((await runProgram(['get', '--at\u00a0x'])).stderr).toContain("'--at\\u00a0x'");
  });
});

describe('other input', () => {
  it.each([
    ['set', 'a'],
    ['del', 'users'],
    ['del', '--yes', '--prefix'],
    ['table', 'delete', 'users'],
  ])('an argument that is not UTF-8 is refused: %s %s', async (...args) => {
    // Node.js passes only UTF-8 to a child, so a shell adds the last argument.
    const within = ['sh', '-c', String.raw`exec "$@" "$(printf 'caf\351')"`, 'sh'];
    const run = await runProgram(args, { within, env: { DISTRIBUTED_AT: address } });
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('is not UTF-8') });
    await expectUnchanged();
  });

  it('table put refuses input that is not UTF-8', async () => {
    const run = await runProgram(['table', 'put', 't', '--at', address], { input: latin1('{"id":"caf\xe9"}') });
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('is not UTF-8') });
  });

  it.each([
    [['table', 'put', 't'], 'larger than'],
    [['user', 'add', 'app', '--admin'], 'longer than'],
  ])('%j stops reading input without an end', async (args, problem) => {
    const run = new Program([...args, '--at', address], { keepsInputOpen: true });
    run.child.stdin!.write('x'.repeat(9_000_000));
    await run.finish();
    expect(run.stderr).toContain(problem);
  });

  it('the password prompt stops reading a line without an end', async () => {
    const terminal = await open(['get', 'a', '--user', 'app', '--at', address]);
    terminal.type('x'.repeat(20_000));
    await until('the refusal', hangMs, () => terminal.screen.includes('the password is longer than'));
  });

  it('a new password from a Latin-1 terminal is refused', async () => {
    const terminal = await open(['user', 'add', 'app', '--admin', '--at', address]);
    terminal.child.stdin!.write(latin1('caf\xe9\rcaf\xe8\r'));
    expect([await terminal.exited, terminal.screen]).toEqual([2, expect.stringContaining('is not UTF-8')]);
  });
});
