/** What a newcomer tries at the prompt and in a script, against a real node. */
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { Client } from '../../src/client/client.js';
import { Cluster, hangMs, runProgram, until } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, args: ['--no-warm-up'] });
});
afterAll(() => cluster?.stop());

const piped = (input: string) => runProgram(['cli', cluster.node(1).address], { input });
const sent = async (...chunks: string[]) => (await exchange(cluster.node(1).port, chunks)).text;

async function prompt(env = {}, { address } = cluster.node(1)) {
  const terminal = new PseudoTerminal(['cli', address], { DISTRIBUTED_HISTORY: '', ...env });
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  return terminal;
}

it('BEGIN works after the idle timeout, as the error advises', async () => {
  const impatient = await Cluster.start({ size: 1, args: ['--no-warm-up', '--transaction-timeout', '4s'] });
  onTestFinished(() => impatient.stop());
  const terminal = await prompt({}, impatient.node(1));
  terminal.type('BEGIN\rSET old 1\r');
  await terminal.shows('OK\nOK\n>');
  const status = async () => (await exchange(impatient.node(1).port, ['STATUS\n'])).text;
  await until('the node has rolled back', hangMs, async () => (await status()).includes('"transactions":0'));
  terminal.type('GET old\rBEGIN\rSET new 1\rCOMMIT\rQUIT\r');
  await terminal.exited;
  expect(terminal.screen).toContain('begin it again');
  expect((await exchange(impatient.node(1).port, ['MGET old new\n'])).text).toBe('[null,"1"]\n');
});

it('no HELP fails a transaction', async () => {
  const terminal = await prompt();
  terminal.type('BEGIN\rSET asked 1\rHELP exit\rHELP nonsense\rHELP SET GET\rCOMMIT\rQUIT\r');
  await terminal.exited;
  expect(terminal.screen).toContain('exit leaves');
  expect(terminal.screen).not.toContain('has failed');
  await piped('BEGIN\nSET piped 1\nHELP exit\nCOMMIT\n');
  expect(await sent('MGET asked piped\n')).toBe('["1","1"]\n');
});

it('a word that is no command does not block the next GET', async () => {
  const terminal = await prompt();
  for (const line of ['LOGIN', 'start node 4']) {
    terminal.type(`${line}\r`);
    await terminal.shows(`"${line.split(' ')[0]}"; HELP lists the commands\n>`, 10_000);
    terminal.type('GET absent\r');
    await terminal.shows('(nil)\n>');
  }
});

it('with TERM=dumb, the erasing keys erase', async () => {
  const terminal = await prompt({ TERM: 'dumb' });
  terminal.type('junk\x15SET erased wrong\x17abx\x7fy\b😀\x7fc\x01\rQUIT\r');
  await terminal.exited;
  expect(await sent('GET erased\n')).toBe('"abc"\n');
});

it('a script reads single quotes as the prompt does', async () => {
  expect(await piped("SET a 'x y'\nGET a\n")).toMatchObject({ code: 0, stdout: 'OK\n"x y"\n' });
});

it.each([
  ['WATCH a\nMULTI\n', 'use BEGIN before the reads'],
  ['*1\r\n$4\r\nPING\r\n', 'send it with redis-cli --pipe'],
])('a script that ends at %j is told what to use', async (input, advice) => {
  expect((await piped(input)).stderr).toContain(advice);
});

it('user add with the same password keeps the tokens, and replaces the permissions', async () => {
  const user = async (input: string, ...args: string[]) =>
    (await runProgram(['user', ...args, '--at', cluster.node(1).address], { input })).stdout.trim();
  await user('sécret\n', 'add', 'app', '--keys', 'a:', '--keys', 'old:', '--commands', '-get');
  const login = `AUTH ${(await user('', 'token', 'app')).replace(':', ' ')}\n`;
  expect(await user('sécret\n', 'add', 'app', '--keys', 'a:', '--keys', 'b:')).toContain('tokens stay valid');
  expect(await sent(`${login}GET b:1\nGET old:1\nAUTH app sécret\n`)).toMatch(/^OK\n\(nil\)\nERR denied .*\nOK\n$/);
  expect(await user('other\n', 'add', 'app', '--keys', 'a:')).toContain('tokens are revoked');
  expect(await sent(login)).toMatch(/^ERR denied /);
});

const trailer = '\r\n*2\r\n$4\r\nECHO\r\n$20\r\n01234567890123456789\r\n';

it.each([
  ['a blank', ["RPUSH q 'two words'\n", trailer]],
  ['one word', [`RPUSH q first\r\nRPUSH q 'one'\r\n${trailer}`]],
  ['a long file', ["RPUSH q 'two words'\n".repeat(4_000)]],
  ['a long file without blanks in its values', ["RPUSH q 'one'\n".repeat(10_000)]],
])('redis-cli --pipe stores nothing from inline commands with single quotes: %s', async (_, chunks) => {
  expect(await sent(...chunks)).toMatch(/^-ERR protocol .*nothing was done.*printf/);
  expect(await sent('LLEN q\n')).toBe('(integer) 0\n');
});

it('single quotes are refused however late they come in a file', async () => {
  const replies = await sent(`${'EXISTS late\n'.repeat(10_000)}RPUSH late 'two words'\nRPUSH late 'one'\n${trailer}`);
  expect(replies.match(/^ERR syntax single quotes do not group words/gm)).toHaveLength(2);
  expect(await sent('LLEN late\n')).toBe('(integer) 0\n');
});

it('single quotes are data in double quotes, inside a word, alone, and after REPLIES RAW', async () => {
  expect(await sent(`RPUSH data a"b "x 'y' z" it's 'tis\n`)).toBe('(integer) 4\n');
  // The connect of 0.14 sends a Buffer like this.
  expect(await sent("REPLIES RAW\nRPUSH data 'x'\n")).toBe('OK\n(integer) 5\n');
  const client = await Client.connect(cluster.node(1).address);
  onTestFinished(() => client.close());
  await client.set('bytes', Buffer.from("'x'"));
  expect(await sent('LRANGE data 0 -1\nGET bytes\n')).toBe(`["a\\"b","x 'y' z","it's","'tis","'x'"]\n"'x'"\n`);
});
