/** Runs the piped CLI in this process against a fake node, for tests that feed it step by step. */
import { PassThrough, type Readable, type Writable } from 'node:stream';
import { onTestFinished, vi } from 'vitest';
import { runPiped } from '../../src/cli/shell/pipe.js';
import { parseAddress } from '../../src/client/address.js';
import { until } from '../support/cluster.js';
import { FakeNode } from './fake-node.js';

/** A fake node that knows sessions, and its data. It ends with the test. */
export async function fakeNode(): Promise<{ node: FakeNode; map: Map<string, string> }> {
  const map = new Map<string, string>();
  const node = await new FakeNode({ map, sessions: new Map() }).start();
  onTestFinished(() => node.kill());
  return { node, map };
}

export class ScriptRun {
  readonly input = new PassThrough();
  readonly code: Promise<number>;
  stderr = '';
  #stdout = '';

  /** `streams` take the place of the run's own. */
  constructor(node: FakeNode, streams: { readonly input?: Readable; readonly output?: Writable } = {}) {
    const spy = vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
      this.stderr += String(text);
      return true;
    });
    onTestFinished(() => spy.mockRestore());
    const output = new PassThrough().setEncoding('utf8').on('data', (text: string) => {
      this.#stdout += text;
    });
    const options = { addresses: [parseAddress(node.address)], timeoutMs: 10_000, reconnectMs: 300 };
    this.code = runPiped(options, streams.input ?? this.input, streams.output ?? output);
  }

  /** The first two words of each reply. */
  get replies(): string[] {
    const lines = this.#stdout.split('\n').slice(0, -1);
    return lines.map((line) => line.split(' ', 2).join(' '));
  }

  /** Writes to the input, and waits until there are `count` replies in all. */
  async write(text: string, count: number): Promise<void> {
    this.input.write(text);
    await until(`there are ${count} replies`, 10_000, () => this.replies.length >= count);
  }

  /** Ends the input with this text. Resolves with the exit code. */
  end(text = ''): Promise<number> {
    this.input.end(text);
    return this.code;
  }
}
