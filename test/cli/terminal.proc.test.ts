import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { transcript } from '../support/transcript.js';
import { FakeNode, type FakeState } from './fake-node.js';
import { PseudoTerminal } from './pseudo-terminal.js';

const nodes: FakeNode[] = [];
const terminals: PseudoTerminal[] = [];
const folders: string[] = [];
afterEach(async () => {
  for (const terminal of terminals.splice(0)) await terminal.kill();
  for (const node of nodes.splice(0)) node.kill();
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

async function fakes(count: number): Promise<FakeNode[]> {
  const state: FakeState = { map: new Map() };
  const members: FakeNode[] = [];
  for (let i = 0; i < count; i++) members.push(await new FakeNode(state).start());
  for (const node of members) node.members = members;
  nodes.push(...members);
  return members;
}

function folder(): string {
  folders.push(temporaryDirectory());
  return folders.at(-1)!;
}

function open(node: FakeNode, history = ''): PseudoTerminal {
  const terminal = new PseudoTerminal(['cli', node.address], { DISTRIBUTED_HISTORY: history });
  terminals.push(terminal);
  return terminal;
}

const shown = `${transcript.map(([command, reply]) => `> ${command}\n${reply}\n`).join('')}>`;

describe('the CLI on a terminal', () => {
  it('shows the transcript as in the README', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    for (const [line] of transcript) {
      terminal.type(`${line}\r`);
      await until(
        `an answer to ${line}`,
        10_000,
        () => terminal.screen.endsWith('\n>') && terminal.screen.includes(line),
      );
    }
    await terminal.shows(shown);
    expect(terminal.screen).toBe(shown);
  });

  it('exits with 0 on Ctrl-D and on QUIT', async () => {
    const [node] = await fakes(1);
    const first = open(node!);
    await first.shows('>');
    first.type('\x04');
    expect(await first.exited).toBe(0);
    const second = open(node!);
    await second.shows('>');
    second.type('QUIT\r');
    expect(await second.exited).toBe(0);
    expect(second.screen).toBe('> QUIT\nOK\n');
  });

  it('drops the typed line on Ctrl-C, and continues', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('SET a 1');
    await terminal.shows('SET a 1 [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL] [NX|XX|IFEQ old] [GET]');
    terminal.type('\x03');
    await terminal.shows('^C\n>');
    terminal.type('GET a\r');
    await terminal.shows('> GET a\n(nil)\n>');
    expect(node!.received).toEqual(['GET a']);
  });

  it('prints the HELP reply on separate lines', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    node!.script = (line) => (line === 'HELP GET' ? '["GET key","Reads a key."]' : undefined);
    terminal.type('HELP GET\r');
    await terminal.shows('> HELP GET\nGET key\nReads a key.\n>');
  });

  it('says that a value with blanks needs quotes, unless an option is wrong', async () => {
    const [node] = await fakes(1);
    const refusal = 'ERR syntax SET takes EX seconds or PX milliseconds, and more';
    node!.script = (line) => (line.startsWith('SET') ? refusal : undefined);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('SET a b NX NX\r');
    await terminal.shows(`> SET a b NX NX\n${refusal}\n>`);
    terminal.type('SET a hello "new" world\r');
    const advice = String.raw`(a value with blanks needs quotes: SET a "hello \"new\" world")`;
    await terminal.shows(`> SET a hello "new" world\n${refusal}\n${advice}\n>`);
  });

  it('stops waiting for an answer on Ctrl-C', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    node!.script = (line) => (line === 'SET a 1' ? 'silent' : undefined);
    terminal.type('SET a 1\r');
    await until('it has come', 5_000, () => node!.received.includes('SET a 1'));
    terminal.type('\x03');
    await until('the CLI has reported it', 5_000, () => terminal.screen.includes('UNKNOWN disconnected '));
    await terminal.shows('\n>');
    terminal.type('PING\r');
    await terminal.shows('> PING\nPONG\n>');
  });

  it('sends nothing for an empty line', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('\r  \r');
    await terminal.shows('>\n>\n>');
    expect(node!.received).toEqual([]);
  });

  it('saves the history between runs in an owner-only file, without blank lines and comments', async () => {
    const [node] = await fakes(1);
    const history = join(folder(), 'deep', 'history');
    const first = open(node!, history);
    await first.shows('>');
    for (const line of ['SET a 1', '', 'SET a 1', 'GET a']) first.type(`${line}\r`);
    await until('all is answered', 5_000, () => first.screen.endsWith('"1"\n>'));
    first.type('\x04');
    await first.exited;
    expect(readFileSync(history, 'utf8')).toBe('SET a 1\nGET a\n');
    expect(statSync(history).mode & 0o777).toBe(0o600);
    const second = open(node!, history);
    await second.shows('>');
    second.type('\x1b[A\x1b[A\r');
    await second.shows('> SET a 1\nOK\n>');
  });

  it('completes commands with Tab and hints at their arguments', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    await terminal.complete('roll');
    await terminal.shows('> rollback');
    terminal.type('\x15');
    await terminal.shows('>');
    terminal.type('cas k');
    await terminal.shows('> cas k expected new');
    terminal.type(' a b\r');
    await terminal.shows('> cas k a b\nERR syntax unknown command\n>');
  });

  it('sends pasted lines one after another', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('SET a 1\rGET a\rPING\r');
    await until('all is answered', 5_000, () => terminal.screen.endsWith('PONG\n>'));
    expect(node!.received).toEqual(['SESSION', 'SET a 1', 'GET a', 'PING']);
  });

  it('accepts shell-style single quotes', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type("SET a 'hello'\r");
    await terminal.shows("> SET a 'hello'\nOK\n>");
    terminal.type('SET a \'{"b": 1}\'\r');
    await until('both have come', 5_000, () => node!.received.length === 3);
    expect(node!.received).toEqual(['SESSION', 'SET a "hello"', String.raw`SET a "{\"b\": 1}"`]);
  });

  it('an unclosed value continues on the next line with a continuation prompt, and becomes one history entry', async () => {
    const [node] = await fakes(1);
    const history = join(folder(), 'history');
    const terminal = open(node!, history);
    await terminal.shows('>');
    terminal.type('PING\r');
    await terminal.shows('PONG\n>');
    // Pasted at once, with the tab that indents it.
    terminal.type('SET cfg {\r\t"a": [1,\r2]\r}\rPING\r');
    await until('all is answered', 10_000, () => /PONG\n>.*PONG\n>$/s.test(terminal.screen));
    const command = String.raw`SET cfg "{\n\t\"a\": [1,\n2]\n}"`;
    expect(node!.received).toEqual(['PING', 'SESSION', command, 'PING']);
    expect(terminal.screen).toContain('\n> SET cfg {\n{>      "a": [1,\n{> 2]\n{> }\n');
    expect(readFileSync(history, 'utf8')).toBe(`PING\n${command}\nPING\n`);
    terminal.type('\x1b[A\x1b[A');
    await terminal.shows(`\n> ${command}`);
    terminal.type('\x1b[A');
    await terminal.shows(`\n> ${command}`);
  });

  it('discards an unfinished multi-line command on Ctrl-C', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('SET a "b\r');
    await terminal.shows('> SET a "b\n">');
    terminal.type('get\x03');
    await terminal.shows('\n"> ^C\n>');
    terminal.type('PING\r');
    await terminal.shows('> PING\nPONG\n>');
    expect(node!.received).toEqual(['PING']);
  });

  it('says when its node has died and the transaction is rolled back, and continues with another node', async () => {
    const [first, second] = await fakes(2);
    const terminal = open(first!);
    await terminal.shows('>');
    terminal.type('BEGIN\r');
    await terminal.shows('> BEGIN\nOK\n>');
    terminal.type('INCR a');
    await until('it is typed', 5_000, () => terminal.screen.includes('> INCR a'));
    first!.kill();
    // The line that the user was typing is still there, below the note.
    await until('the note', 10_000, () => /\n\(.*\)\n\(failed\)> INCR a/s.test(terminal.screen));
    expect(terminal.screen.replaceAll('\n', ' ')).toContain(
      `(the connection to ${first!.address} was lost (connection reset); the open transaction was rolled back; connected to ${second!.address})`.slice(
        0,
        60,
      ),
    );
    await until('the hint', 5_000, () => terminal.margin === 'transaction aborted: ROLLBACK');
    terminal.type(' 1\r');
    await until('it is refused', 5_000, () => terminal.screen.includes('ERR aborted '));
    terminal.type('ROLLBACK\r');
    await terminal.shows('> ROLLBACK\nOK\n>');
    expect(second!.received).toEqual([]);
  });

  it('accepts keystrokes while a completion waits for the node, and drops that completion', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line.startsWith('KEYS') ? 'silent' : undefined);
    const terminal = open(node!);
    await terminal.shows('>');
    await terminal.complete('GET a');
    await until('the look-up has come', 5_000, () => node!.received.includes('KEYS a LIMIT 61'));
    terminal.type('b\r');
    await terminal.shows('> GET ab\n(nil)\n>');
  });

  it('suspends on Ctrl-Z, and resumes at once when the shell continues it', async () => {
    const [node] = await fakes(1);
    const terminal = new PseudoTerminal(['cli', node!.address], { DISTRIBUTED_HISTORY: '' }, undefined, (job) => job);
    terminals.push(terminal);
    await terminal.shows('\n>');
    for (const value of ['1', '2']) {
      terminal.type('\x1a');
      await terminal.shows('\n$');
      expect(terminal.screen).toMatch(/Stopped .*\n\$$/);
      terminal.type('fg\n');
      await terminal.shows('\n>');
      // Readline's own keys. The terminal would not pass them on in the shell's mode.
      terminal.type(`SET a x\x15SET a ${value}\r`);
      await terminal.shows(`> SET a ${value}\nOK\n>`);
    }
    terminal.type('\x04');
    await terminal.shows('\n$');
    terminal.type('exit\n');
    expect(await terminal.exited).toBe(0);
  });

  it('does not suspend if there is no shell that could resume it', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('\x1a');
    await terminal.shows('^Z\n>');
    terminal.type('PING\r');
    await terminal.shows('> PING\nPONG\n>');
  });

  it('accepts common commands from shells and other CLIs', async () => {
    const [node] = await fakes(1);
    const terminal = open(node!);
    await terminal.shows('>');
    terminal.type('?\r');
    await terminal.shows('clears the screen.\n>');
    terminal.type('exit\r');
    expect(await terminal.exited).toBe(0);
  });

  it('exits with 1 and prints one line if no node answers', async () => {
    const [node] = await fakes(1);
    node!.kill();
    const terminal = open(node!);
    expect(await terminal.exited).toBe(1);
    expect(terminal.screen).toBe(`distributed: no node answers: ${node!.address}: connection refused\n`);
  });
});
