import { PassThrough, Readable, Writable } from 'node:stream';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { runPiped } from '../../src/cli/shell/pipe.js';
import { parseAddress } from '../../src/client/address.js';
import { runProgram, until } from '../support/cluster.js';
import { transcript } from '../support/transcript.js';
import { FakeNode, type FakeState } from './fake-node.js';

const nodes: FakeNode[] = [];
afterEach(() => {
  vi.restoreAllMocks();
  for (const node of nodes.splice(0)) node.kill();
});

async function fakes(count: number): Promise<FakeNode[]> {
  const state: FakeState = { map: new Map() };
  const members: FakeNode[] = [];
  for (let i = 0; i < count; i++) members.push(await new FakeNode(state).start());
  for (const node of members) node.members = members;
  nodes.push(...members);
  return members;
}

const options = (node: FakeNode) => ({ addresses: [parseAddress(node.address)], timeoutMs: 10_000, reconnectMs: 300 });

/** Runs a whole input in this process. */
async function pipe(
  node: FakeNode,
  input: string | readonly Buffer[],
): Promise<{ code: number; stdout: string; stderr: string }> {
  const told: string[] = [];
  vi.spyOn(process.stderr, 'write').mockImplementation((text) => told.push(String(text)) > 0);
  const output = new PassThrough();
  let stdout = '';
  output.setEncoding('utf8').on('data', (text: string) => {
    stdout += text;
  });
  const code = await runPiped(
    options(node),
    Readable.from(typeof input === 'string' ? [Buffer.from(input)] : input),
    output,
  );
  return { code, stdout, stderr: told.join('') };
}

describe('the CLI on a pipe', () => {
  it('prints only the replies, one on each line, as in the transcript', async () => {
    const [node] = await fakes(1);
    const input = transcript.map(([command]) => `${command}\n`).join('');
    const { code, stdout, stderr } = await runProgram(['cli', node!.address], { input });
    expect({ code, stdout, stderr }).toEqual({
      code: 0,
      stdout: transcript.map(([, r]) => `${r}\n`).join(''),
      stderr: '',
    });
  });

  it('exits with 1 after an ERR reply', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line === 'GET' ? 'ERR syntax usage: GET key' : undefined);
    expect(await pipe(node!, 'SET a 1\nGET\nGET a\n')).toEqual({
      code: 1,
      stdout: 'OK\nERR syntax usage: GET key\n"1"\n',
      stderr: '',
    });
  });

  it('exits with 1 after an UNKNOWN reply', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line === 'SET a 1' ? 'UNKNOWN timeout no majority' : undefined);
    expect((await pipe(node!, 'SET a 1\n')).code).toBe(1);
  });

  it('exits with 1, and says so, if the input ends in a transaction', async () => {
    const [node] = await fakes(1);
    const { code, stdout, stderr } = await pipe(node!, 'BEGIN\nSET a 1\n');
    expect({ code, stdout }).toEqual({ code: 1, stdout: 'OK\nOK\n' });
    expect(stderr).toMatch(/^distributed: the input ended in a transaction: it was rolled back.*\n$/);
    expect((await pipe(node!, 'BEGIN\nSET a 1\nROLLBACK\n')).code).toBe(0);
  });

  it('does not mistake a value for an error reply', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line === 'GET a' ? '"ERR not an error"' : undefined);
    expect((await pipe(node!, 'GET a\n')).code).toBe(0);
  });

  it('exits with 1 and prints one line if no node answers', async () => {
    const [node] = await fakes(1);
    node!.kill();
    const { code, stdout, stderr } = await runProgram(['cli', node!.address], { input: 'PING\n' });
    expect({ code, stdout, stderr }).toEqual({
      code: 1,
      stdout: '',
      stderr: `distributed: no node answers: ${node!.address}: connection refused\n`,
    });
  });

  it('prints the replies that it has, and exits with 1, if the last node dies', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line === 'SET b 2' ? 'die' : undefined);
    const { code, stdout, stderr } = await pipe(node!, 'SET a 1\nSET b 2\nGET b\n');
    expect(code).toBe(1);
    expect(stdout).toMatch(/^OK\nUNKNOWN disconnected .*\nERR unreachable .*\n$/);
    expect(stderr).toMatch(/^distributed: the connection to .* was lost \(.*\); no node answers: .*\n$/);
  });

  it('fails over to another member when its node dies, and says so on stderr', async () => {
    const [first, second] = await fakes(2);
    first!.script = (line) => (line === 'SET b 2' ? 'die' : undefined);
    const { code, stdout, stderr } = await pipe(first!, 'SET a 1\nSET b 2\nGET a\nSET c 3\n');
    expect(code).toBe(1);
    expect(stdout).toMatch(/^OK\nUNKNOWN disconnected .*\n"1"\n(OK|UNKNOWN disconnected .*)\n$/);
    expect(stderr).toContain(`; connected to ${second!.address}\n`);
  });

  it('sends a last line that has no newline', async () => {
    const [node] = await fakes(1);
    expect(await pipe(node!, 'SET a 1\nGET a')).toEqual({ code: 0, stdout: 'OK\n"1"\n', stderr: '' });
  });

  it('does not send an unterminated last line if the input fails', async () => {
    const [node] = await fakes(1);
    const input = new Readable({ read() {} });
    input.push('PING\nSET a 1');
    vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    const done = runPiped(options(node!), input, new PassThrough().resume());
    await until('the first line has come', 10_000, () => node!.received.includes('PING'));
    input.destroy(new Error('connection reset'));
    expect(await done).toBe(1);
    expect(node!.received).toEqual(['PING']);
  });

  it('prints nothing for blank lines and comments', async () => {
    const [node] = await fakes(1);
    const input = `\n# sets a\r\nSET a #1\n \t\r\nGET a\n${' '.repeat(100)}\n\n`;
    expect(await pipe(node!, input)).toEqual({ code: 0, stdout: 'OK\n"#1"\n', stderr: '' });
    expect(await pipe(node!, '\n')).toEqual({ code: 0, stdout: '', stderr: '' });
  });

  it.each([
    ['UTF-8 with a mark', (text: string) => Buffer.from(`\ufeff${text}`)],
    ['UTF-16, as PowerShell writes it', (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le')],
    ['UTF-16 in the other order', (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16()],
    ['two files with a mark each', (text: string) => Buffer.from(`\ufeffPING\n\ufeff${text}`)],
  ])('reads %s, even when split into chunks', async (_, encode) => {
    const [node] = await fakes(1);
    const bytes = encode('SET a é\nGET a\n');
    for (const pieces of [[bytes], [...bytes].map((byte) => Buffer.of(byte))]) {
      const { code, stdout } = await pipe(node!, pieces);
      expect({ code, stdout: stdout.replace('PONG\n', '') }).toEqual({ code: 0, stdout: 'OK\n"é"\n' });
    }
  });

  it('sends bytes that are not UTF-8 unchanged, with a warning', async () => {
    const [node] = await fakes(1);
    const { code, stderr } = await pipe(node!, [Buffer.from('PING\nSET a \xe9\n', 'latin1')]);
    expect(code).toBe(0);
    expect(node!.received).toContain('SET a \xe9');
    expect(stderr).toMatch(/^distributed: line 2: this is not UTF-8, .*\n$/);
  });

  it('warns about the first ten suspicious lines, then prints a count of the rest', async () => {
    const [node] = await fakes(1);
    const { stderr } = await pipe(node!, 'SET a “b”\n'.repeat(25));
    expect(stderr.split('\n')).toHaveLength(12);
    expect(stderr).toMatch(/\ndistributed: line 10: .*\ndistributed: and 15 more lines like these\n$/);
  });

  it('sends nothing after QUIT', async () => {
    const [node] = await fakes(1);
    expect(await pipe(node!, 'QUIT\nSET a 1\n')).toEqual({ code: 0, stdout: 'OK\n', stderr: '' });
  });

  it('refuses a line that is too long, and continues with the next one', async () => {
    const [node] = await fakes(1);
    const { code, stdout } = await pipe(node!, `SET a ${'x'.repeat(9_000_000)}\nPING\n`);
    expect(code).toBe(1);
    expect(stdout).toBe('ERR too-large line of more than 8388608 bytes; it was not sent\nPONG\n');
  });

  it('stops reading while a node does not answer, so that its memory is bounded', async () => {
    const [node] = await fakes(1);
    node!.script = (line) => (line.startsWith('SET') ? 'silent' : undefined);
    let pulled = 0;
    const line = Buffer.from(`SET k ${'v'.repeat(1_000)}\n`);
    const input = new Readable({
      read() {
        pulled += line.length;
        this.push(line);
      },
    });
    vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    const done = runPiped(options(node!), input, new PassThrough().resume());
    await until('the input is held back', 10_000, () => pulled > 0 && input.isPaused());
    expect(pulled).toBeLessThan(4_000_000);
    node!.kill();
    expect(await done).toBe(1);
  });

  it('stops reading replies while its own output is blocked, and prints all of them in the end', async () => {
    const [node] = await fakes(1);
    const value = 'v'.repeat(100_000);
    const count = 500;
    node!.script = (line) => (line === 'GET big' ? `"${value}"` : undefined);
    const held: (() => void)[] = [];
    let open = false;
    let bytes = 0;
    const output = new Writable({
      highWaterMark: 16_384,
      write(chunk: Buffer, _encoding, done) {
        bytes += chunk.length;
        if (open) done();
        else held.push(done);
      },
    });
    const done = runPiped(options(node!), Readable.from([Buffer.from('GET big\n'.repeat(count))]), output);
    await until('output is held back', 10_000, () => output.writableNeedDrain);
    // It holds at most what one iteration of the event loop brought, far less than all replies.
    expect(output.writableLength).toBeLessThan(10_000_000);
    open = true;
    for (const next of held.splice(0)) next();
    expect(await done).toBe(0);
    expect(bytes).toBe(count * (value.length + 3));
  });

  it('handles a hundred thousand lines', async () => {
    const [node] = await fakes(1);
    const input = Array.from({ length: 100_000 }, (_, i) => (i % 2 === 0 ? `SET k ${i}\n` : 'GET k\n')).join('');
    const { code, stdout } = await pipe(node!, input);
    expect(code).toBe(0);
    const lines = stdout.split('\n');
    expect(lines.length).toBe(100_001);
    expect(lines.at(-2)).toBe('"99998"');
  });
});
