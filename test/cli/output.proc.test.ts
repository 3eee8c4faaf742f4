import { createReadStream, openSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { describe, expect, it, onTestFinished } from 'vitest';
import { runProgram, temporaryDirectory } from '../support/cluster.js';
import { fakeNode, ScriptRun } from './script-run.js';

function failing(code: string): Writable {
  return new Writable({ write: (_chunk, _encoding, done) => done(Object.assign(new Error(code), { code })) });
}

function temporaryFile(text: string): string {
  const folder = temporaryDirectory();
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'file'), text);
  return join(folder, 'file');
}

describe('a failure to write to stdout', () => {
  it.each([
    'EPIPE',
    'ENOSPC',
  ])('the error %s stops a script whose input is still open, with exit code 1', async (code) => {
    const run = new ScriptRun((await fakeNode()).node, { output: failing(code) });
    run.input.write('SET a 1\n');
    expect(await run.code).toBe(1);
    expect(run.stderr).toBe(`distributed: cannot write the output: ${code}; the rest of the input may not have run\n`);
  });

  it("is an error if a script's replies are lost, but not if the reader closed the pipe", async () => {
    const { node } = await fakeNode();
    expect(await new ScriptRun(node, { output: failing('ENOSPC') }).end('SET a 1\n')).toBe(1);
    expect(await new ScriptRun(node, { output: failing('EPIPE') }).end('SET a 1\n')).toBe(0);
  });

  it('lets a script file run to its end if the reader closed the pipe', async () => {
    const { node, map } = await fakeNode();
    const path = temporaryFile(Array.from({ length: 100 }, (_, i) => `SET k${i} 1\n`).join(''));
    const input = createReadStream(path, { fd: openSync(path, 'r'), highWaterMark: 16 });
    expect(await new ScriptRun(node, { input, output: failing('EPIPE') }).code).toBe(0);
    expect(map.size).toBe(100);
  });

  it('makes a command that prints a result exit with code 1', async () => {
    // An output that is open for reading fails on every system.
    const within = ['sh', '-c', 'exec "$@" 1<"$0"', temporaryFile('')];
    const { code, stderr } = await runProgram(['--version'], { within });
    expect(code).toBe(1);
    expect(stderr).toMatch(/^distributed: cannot write the output: .*\n$/);
  });
});
