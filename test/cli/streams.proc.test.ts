/** SUBSCRIBE, PSUBSCRIBE and MONITOR in the CLI, and its explanations of KEYS, on a real cluster. */
import { PassThrough, Writable } from 'node:stream';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { runPiped } from '../../src/cli/shell/pipe.js';
import { parseAddress } from '../../src/client/address.js';
import { Cluster, hangMs, Program, runProgram, until } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
let other: LineClient;
let address: string;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 3 });
  address = cluster.node(1).address;
  other = await cluster.node(1).connect();
  await other.ask('ACL SETUSER reader on >secret &news ~* +@all -@admin');
});
afterAll(async () => {
  other.close();
  await cluster.stop();
});

function piped(input: string, at = address) {
  const program = new Program(['cli', at, '--reconnect', '1m'], { input });
  onTestFinished(() => program.signal('SIGKILL'));
  const prints = (text: string) => until(`the output has ${text}`, hangMs, () => program.stdout.includes(text));
  return { program, prints };
}

it('a piped subscription starts after the earlier replies, and ends when the reader closes the pipe', async () => {
  const { program, prints } = piped('SET a 1\npsubscribe "n w*" x*\nSET a 2\n');
  await prints('"x*",2]');
  await other.ask(String.raw`PUBLISH "n ws" "one\ntwo\udcff"`);
  await prints('two');
  expect(program.stdout.trimEnd().split('\n')).toEqual([
    'OK',
    '["psubscribe","n w*",1]',
    '["psubscribe","x*",2]',
    String.raw`["pmessage","n w*","n ws","one\ntwo\udcff"]`,
  ]);
  program.child.stdout!.destroy();
  await until('the CLI has ended', hangMs, async () => (await other.ask('PUBLISH x more')) && program.exit);
  expect([program.exit?.code, await other.ask('GET a')]).toEqual([0, '"1"']);
  expect(program.stderr).toContain('the lines after it do not run');
});

it('SUBSCRIBE and MONITOR run as the user of an earlier AUTH, and the script continues if they are refused', async () => {
  const script = ['SUBSCRIBE', 'MONITOR x', 'BEGIN', 'MONITOR', 'ROLLBACK', 'AUTH reader secret'];
  const input = [...script, 'SUBSCRIBE other', 'MONITOR', 'PING'].join('\n');
  const { code, stdout } = await runProgram(['cli', address], { input });
  expect(stdout.split('\n').map((line) => line.split(' ', 2).join(' '))).toEqual([
    ...['ERR syntax', 'ERR syntax', 'OK', 'ERR in-transaction', 'OK', 'OK'],
    ...['ERR denied', 'ERR denied', 'PONG', ''],
  ]);
  expect(code).toBe(1);
});

it('on a terminal, Ctrl-C ends a streaming command and returns to the prompt', async () => {
  const terminal = new PseudoTerminal(['cli', address], { DISTRIBUTED_HISTORY: '' });
  onTestFinished(() => terminal.kill());
  const prints = (text: string) => until(`the screen has ${text}`, hangMs, () => terminal.screen.includes(text));
  await terminal.shows('>');
  terminal.type('SUBSCRIBE chat\r');
  await prints('(subscribed; Ctrl-C stops)');
  await other.ask(String.raw`PUBLISH chat "hi\u001b[2J"`);
  await prints(String.raw`chat  "hi\u001b[2J"`);
  terminal.type('\x03');
  await terminal.shows('^C\n>');
  await until('it has unsubscribed', hangMs, async () => (await other.ask('PUBLISH chat late')) === '(integer) 0');
  terminal.type('MONITOR\r');
  await prints('receives; Ctrl-C stops)');
  await other.ask('GET watched');
  await prints('"GET" "watched"');
  terminal.type('\x03');
  await terminal.shows('^C\n>');
  terminal.type('PING\r');
  await terminal.shows('PONG\n>');
});

it('a subscription drops messages while its output is not being read, and reports that', async () => {
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  const stalled = new Writable({ write: () => {} });
  const options = { addresses: [parseAddress(address)], timeoutMs: undefined, reconnectMs: hangMs };
  const code = runPiped(options, new PassThrough().end('SUBSCRIBE flood\n'), stalled);
  await until('it has subscribed', hangMs, () => stalled.writableLength > 0);
  const publish = () => other.ask(`PUBLISH flood ${'x'.repeat(1_000_000)}`);
  await until('it drops', hangMs, async () => (await publish()) && /dropped/.test(stderr.mock.calls.join()));
  expect(stalled.writableLength).toBeLessThan(20 * 1024 ** 2);
  stalled.destroy(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
  expect(await code).toBe(0);
});

it('a piped KEYS prints a hint about patterns to stderr', async () => {
  await other.ask(`MSET ${Array.from({ length: 1_001 }, (_, n) => `k:${1_000 + n} v`).join(' ')}`);
  const input = 'KEYS *\nKEYS k:\nKEYS k: LIMIT 1000\nKEYS none\nLRANGE * 0 1\n';
  const { code, stdout, stderr } = await runProgram(['cli', address], { input });
  const lists = stdout.trimEnd().split('\n');
  expect([code, lists.map((list) => JSON.parse(list).length)]).toEqual([0, [0, 1_001, 1_000, 0, 0]]);
  expect(stderr.trimEnd().split('\n')).toEqual([expect.stringContaining('KEYS takes a prefix, not a pattern')]);
});

it('when its node dies, a subscription continues and reports the gap, and MONITOR ends with an error', async () => {
  const node = cluster.node(3);
  const [subscription, monitor] = [piped('SUBSCRIBE news\n', node.address), piped('MONITOR\n', node.address)];
  await Promise.all([subscription.prints('"news",1]'), monitor.prints('OK\n')]);
  await node.kill();
  expect((await monitor.program.finish()).code).toBe(1);
  expect(monitor.program.stdout).toMatch(/^ERR unreachable MONITOR has ended/m);
  await until('the gap is reported', hangMs, () => subscription.program.stderr.includes('may have been missed'));
  const isDelivered = () => subscription.program.stdout.includes('["message","news","after"]');
  await until('a message arrives', hangMs, async () => (await other.ask('PUBLISH news after')) && isDelivered());
  subscription.program.signal('SIGINT');
  expect((await subscription.program.finish()).signal).toBe('SIGINT');
});
