/** Transactions, pastes and leaving on a real terminal with a real node. The input arrives in small chunks. */
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { minKeyGapMs } from '../../src/cli/shell/paste.js';
import { Cluster, hangMs, until } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';
import { transcript } from '../support/transcript.js';
import { childrenOf, PseudoTerminal } from './pseudo-terminal.js';
import { fakeNode } from './script-run.js';

let cluster: Cluster;
let other: LineClient;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  other = await cluster.nodes[0]!.connect();
});
beforeEach(() => other.askAll(['FLUSHALL', 'MSET x 100 y abc']));
afterAll(async () => {
  other.close();
  await cluster.stop();
});

async function open(env = {}, address = cluster.nodes[0]!.address): Promise<PseudoTerminal> {
  const terminal = new PseudoTerminal(['cli', address], { DISTRIBUTED_HISTORY: '', ...env });
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  return terminal;
}

const marked = (text: string): string => `\x1b[200~${text}\x1b[201~`;
const pastes = [
  ['with marks', marked],
  ['without marks', (text: string) => text],
] as const;
const repeated = (count: number, line: (n: number) => string): string =>
  Array.from({ length: count }, (_, n) => `${line(n)}\r`).join('');

/** Leaves when all earlier commands have run, and returns the screen on one line. */
async function quit(terminal: PseudoTerminal): Promise<string> {
  terminal.type('QUIT\r');
  expect(await terminal.exited).toBe(0);
  return terminal.screen.replace(/\s+/g, ' ');
}

/** Waits for the refusal of a line that stops a paste, and leaves. */
async function leaveAfter(terminal: PseudoTerminal, refusal: string): Promise<void> {
  await until('the refusal', hangMs, () => terminal.screen.includes(refusal));
  terminal.type('\x04');
  await terminal.exited;
}

describe.each(pastes)('a paste %s', (_, paste) => {
  it.each(['INCR y 10', 'INCR'])('commits nothing after %s', async (line) => {
    const terminal = await open();
    await terminal.trickle(paste(`BEGIN\rINCR x -10\r${line}\rCOMMIT\r`), 3, 5);
    expect(await quit(terminal)).toContain(
      `ERR aborted COMMIT rolled the transaction back, because this command failed: ${line}`,
    );
    expect(await other.ask('GET x')).toBe('"100"');
  });

  it.each(['BEGN', 'START TRANSACTION;'])('writes nothing after %s, even if it stalls there', async (begin) => {
    const terminal = await open();
    const [first, rest] = paste(`${begin}\r|SET x new\rROLLBACK\r`).split('|');
    await terminal.trickle(first!, 3);
    await until('the refusal', hangMs, () => terminal.screen.includes('ERR syntax'));
    await terminal.trickle(rest!, 3);
    await leaveAfter(terminal, 'did you mean BEGIN?');
    expect(await other.ask('GET x')).toBe('"100"');
  });

  it('keeps its tabs, wherever a chunk ends', { tags: paste === marked ? [] : ['slow'] }, async () => {
    const terminal = await open();
    // Completion would turn the key into `hash`, or the field into an option.
    await other.ask('HSET hash f v');
    await terminal.trickle(paste(repeated(4, (n) => `HSET\th\tf${n}\tvé`)), 2, 2 * minKeyGapMs);
    await terminal.trickle(paste(repeated(2_000, (n) => `HSET\th\tf${n + 4}\tvé`)), 37);
    await quit(terminal);
    const expected = Object.fromEntries(Array.from({ length: 2_004 }, (_, n) => [`f${n}`, 'vé']));
    expect(JSON.parse(await other.ask('HGETALL h'))).toEqual(expected);
  });

  it('goes in at the cursor, and takes CR LF for one end of a line', async () => {
    const terminal = await open();
    await terminal.trickle(`SET a 14\x1b[D${paste('2\u20283')}\r`, 64);
    await terminal.trickle(paste('SET b "1\r\n2"\r'), 9, 150);
    await quit(terminal);
    expect(JSON.parse(await other.ask('MGET a b'))).toEqual(['12\u202834', '1\n2']);
  });

  it('runs to its end before Ctrl-D leaves', async () => {
    const terminal = await open();
    await terminal.trickle(`${paste(repeated(500, (n) => `SET k${n} 1`))}\x04`, 500);
    expect(await terminal.exited).toBe(0);
    expect(await other.ask('COUNT k')).toBe('(integer) 500');
  });
});

describe('bracketed paste', () => {
  it('keeps a tab that arrives alone, and is turned off on leaving', async () => {
    const terminal = await open();
    await terminal.trickle(marked('SET\tx\t1\r'), 1, 2 * minKeyGapMs);
    await quit(terminal);
    expect(await other.ask('GET x')).toBe('"1"');
    expect(terminal.output.match(/\x1b\[\?2004./g)).toEqual(['\x1b[?2004h', '\x1b[?2004l']);
  });

  it.each(['\x15', '\x04', '\x1b[D'])('refuses a command with %j, and commits nothing', async (control) => {
    const terminal = await open();
    await terminal.trickle(marked(`BEGIN\rSET x 1\rSET y 1${control}2\rCOMMIT\r`), 3);
    await leaveAfter(terminal, 'has a control character');
    expect(await other.ask('MGET x y')).toBe('["100","abc"]');
  });

  it('refuses a command with a control character in an earlier line, unless Ctrl-C has dropped that', async () => {
    const terminal = await open();
    terminal.type(marked('SET y "1\x01\r2"\rSET y "\x01\r'));
    await terminal.shows('">');
    await until('the refusal', hangMs, () => /^(?:ERR syntax|OK)/m.test(terminal.screen));
    terminal.type('\x03SET x 1\r');
    await quit(terminal);
    expect(await other.ask('MGET x y')).toBe('["1","abc"]');
  });

  it('is off while the CLI is suspended', async () => {
    const terminal = await open();
    // Without a shell, the system ignores the signal, and the CLI continues at once.
    terminal.type('\x1a');
    await terminal.shows('^Z\n>');
    expect(terminal.output.match(/(?<=\x1b\[\?2004)./g)).toEqual(['h', 'l', 'h']);
  });

  it('writes nothing after a BEGIN that it refuses', async () => {
    const terminal = await open();
    await terminal.trickle(marked('BEGIN\x1b[0m\rSET x new\rROLLBACK\r'), 3);
    await leaveAfter(terminal, 'has a control character');
    expect(await other.ask('GET x')).toBe('"100"');
  });

  it('does not recall a refused command, which has lost its control characters', async () => {
    const terminal = await open();
    terminal.type(`INCR x\r${marked('SET y 1\x012\r')}`);
    await until('the refusal', hangMs, () => terminal.screen.includes('ERR syntax'));
    terminal.type('\x1b[A\r');
    await quit(terminal);
    expect(await other.ask('MGET x y')).toBe('["102","abc"]');
  });
});

describe('the prompt without colours', () => {
  it('shows an open and a failed transaction, and leaves the first transcript unchanged', async () => {
    const terminal = await open({ NO_COLOR: '1' });
    let shown = '';
    let isOpen = false;
    for (const [line, reply] of transcript) {
      await terminal.trickle(`${line}\r`, 3);
      isOpen = line === 'BEGIN' || (isOpen && line !== 'COMMIT');
      shown += `> ${line}\n${reply}\n`;
      await terminal.shows(`${shown}${isOpen ? '(tx)' : ''}>`);
    }
    terminal.type('BEGIN\rAUTH app hunter2\r');
    await terminal.shows('\n(failed)>');
    terminal.type('COMMIT\r');
    await terminal.shows('this command failed: AUTH …\n>');
  });
});

it('a dumb terminal gets no bracketed paste, and keeps pasted tabs', async () => {
  const terminal = await open({ TERM: 'dumb' });
  await terminal.trickle('SET\tx\t1\r\x04', 2);
  expect(await terminal.exited).toBe(0);
  expect([await other.ask('GET x'), terminal.output.includes('?2004')]).toEqual(['"1"', false]);
});

it('Ctrl-C reports the commands that it drops, and their transaction cannot commit', async () => {
  const terminal = await open();
  terminal.type('BEGIN\rSET x 1\r');
  await until('both have run', hangMs, () => terminal.screen.match(/^OK$/gm)?.length === 2);
  // In one chunk, so that the first command has no reply yet.
  terminal.type('BLPOP list 0\rSET y 1\r\x03');
  await terminal.shows('\n(failed)>');
  terminal.type('SET y 2\rCOMMIT\r');
  expect(await quit(terminal)).toMatch(/dropped 1 command that had not been sent, from: SET y 1.* ERR aborted /);
  expect(await other.ask('MGET x y')).toBe('["100","abc"]');
});

describe('leaving', () => {
  it.each(['QUIT\r', 'exit\r', '\x04'])('with %j says that it rolls back a transaction', async (leave) => {
    const terminal = await open();
    await terminal.trickle(`BEGIN\rSET x 1\r${leave}`, 3);
    expect(await terminal.exited).toBe(0);
    expect(terminal.screen).toContain('(the transaction had no COMMIT, so it was rolled back');
    expect(await other.ask('GET x')).toBe('"100"');
  });

  it.each([
    ['QUIT\rSET a 1\r', 'dropped 1 command that had not been sent, from: SET a 1'],
    ['SET a {\r\x04', 'the last command was not sent, because its { is not closed'],
  ])('with %j reports the command that did not run', async (keys, note) => {
    const terminal = await open();
    terminal.type(keys);
    await terminal.exited;
    expect(terminal.screen).toContain(note);
  });

  it.each(['BLPOP list 0', 'SUBSCRIBE news'])('with Ctrl-D ends %s', async (line) => {
    const terminal = await open();
    terminal.type(`${line}\r`);
    await until('it waits', hangMs, () => terminal.screen.includes('Ctrl-C'));
    terminal.type('\x04');
    expect(await terminal.exited).toBe(0);
  });

  it.each([
    'BLPOP list 0',
    'SET a 1\rBLPOP list 0',
    'SET a 1\rSUBSCRIBE news',
  ])('with Ctrl-D ends the wait of %j before it has begun', async (lines) => {
    const terminal = await open();
    terminal.type(`${lines}\r\x04`);
    await until('it has left', hangMs, () => terminal.exitCode !== undefined);
    expect(terminal.exitCode).toBe(0);
  });

  it('does not call a transaction rolled back if its COMMIT has no reply', async () => {
    const { node } = await fakeNode();
    node.script = (line) => (line.includes('COMMIT') ? 'silent' : undefined);
    const terminal = await open({}, node.address);
    terminal.type('BEGIN\rSET a 1\r');
    await until('both have run', hangMs, () => terminal.screen.match(/^OK$/gm)?.length === 2);
    terminal.type('COMMIT\r\x04\x04');
    expect(await terminal.exited).toBe(1);
    expect(terminal.screen).toContain('may still take effect: COMMIT');
    expect(terminal.screen).not.toContain('rolled back');
  });

  it('with Ctrl-D lets a last blocking command take an element that is there', async () => {
    const terminal = await open();
    terminal.type('RPUSH list job\rBLPOP list 0\r\x04');
    expect([await terminal.exited, await other.ask('LLEN list')]).toEqual([0, '(integer) 0']);
  });

  it.each([
    'a second Ctrl-D',
    'Ctrl-C',
    'SIGTERM',
  ])('with %s reports what has not run, and exits with 1', async (how) => {
    const { node } = await fakeNode();
    node.script = (line) => (line.includes('SET') ? 'silent' : undefined);
    const terminal = await open({}, node.address);
    await terminal.trickle('SET a 1\rSET b 2\rSET c 3\r\x04', 3);
    await until('it waits', hangMs, () => terminal.screen.includes('leaving after 3 commands'));
    if (how === 'SIGTERM') process.kill(childrenOf(terminal.child.pid!)[0]!, how);
    else terminal.type(how === 'Ctrl-C' ? '\x03' : '\x04');
    expect(await terminal.exited).toBe(1);
    expect(terminal.screen).toMatch(/may still take effect: SET a 1\)\n\(dropped 2 commands .*: SET b 2\)/);
  });
});
