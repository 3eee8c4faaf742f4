/** Idle clients hold all memory of a front. Other commands get an error, and are not retried without end. */
import { describe, expect, test } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { atVersion } from './rounds.js';

const noMemory = 'this node has no memory for more requests now';
const tryAgain = `-TRYAGAIN ${noMemory}; nothing was done\r\n`;

class FullFront extends Harness {
  readonly #holders: number[] = [];

  /** Fills the heap with unfinished lines, from long to short ones. Only tiny blocks are left. */
  fill(): void {
    for (let bytes = 1 << 19; bytes > 100; bytes = Math.floor(bytes * 0.9)) {
      do this.#holders.push(this.open());
      while (this.send(this.#holders.at(-1)!, 'x'.repeat(bytes)) === '');
    }
  }

  free(): void {
    for (const c of this.#holders) this.store.close(c);
  }

  /** The replies after a single loop iteration. */
  once(c: number, input: string): string {
    this.feed(c, input);
    this.ingest();
    expect(this.store.ready).toBe(false);
    return this.take(c);
  }
}

describe.each(['debug', 'release'] as const)('a %s front that is out of memory', (build) => {
  function start(): FullFront {
    const h = new FullFront(new WasmStore(testOptions(), build, 608 + 420));
    atVersion(h);
    return h;
  }

  test.each([
    ['line', ['GET a', 'TTL a', 'MGET a b', 'COUNT', 'KEYS a', 'RANGE a b', 'SET a 1', 'DEL a']],
    ['resp', ['GET a', 'STRLEN a', 'EXISTS a', 'DBSIZE', 'SETNX a 1', 'MSET a 1']],
  ] as const)('refuses commands on the protocol %s, and continues when memory is free', (protocol, lines) => {
    const h = start();
    const c = h.open(protocol);
    h.fill();
    for (const line of lines) expect(h.once(c, `${line}\n`), line).toContain(noMemory);
    h.free();
    expect(h.send(c, 'INCR a\n')).toMatch(/[ :]1\s+$/);
  });

  test('runs no command of a transaction whose BEGIN it has refused, and commits none with a refused command', () => {
    const h = start();
    const [refused, failed] = [h.open(), h.open()];
    h.send(failed, 'BEGIN\nSET a 1\n');
    h.fill();
    expect(h.once(refused, 'BEGIN\n')).toContain(noMemory);
    expect(h.once(failed, `SET b ${'v'.repeat(5_000)}\n`)).toContain(noMemory);
    h.free();
    expect(h.send(refused, 'SET a 1\nCOMMIT\n')).toMatch(/^(ERR aborted BEGIN was refused.*\n){2}$/);
    expect(h.send(failed, 'COMMIT\nGET a\n')).toMatch(/^ERR aborted .*\n\(nil\)\n$/);
  });

  test.each([
    ['', 'WATCH a\n', 'MULTI\nSET a 1\n'],
    ['MULTI\n', 'HSET h f 1\n', 'SET a 1\n'],
    ['MULTI\n', 'SET b 1\n', 'SET a 1\n'],
  ])('EXEC aborts after an out-of-memory refusal (earlier input %j, refused command %j)', (before, refused, after) => {
    const h = start();
    const c = h.open('resp');
    h.send(c, before);
    h.fill();
    expect(h.once(c, refused)).toBe(tryAgain);
    h.free();
    expect(h.send(c, `${after}EXEC\nEXISTS a\n`)).toMatch(/QUEUED\r\n-EXECABORT .*\r\n:0\r\n$/);
  });

  test.each([
    'SET a',
    'HSET h f',
  ])('frees a MULTI queue of %s commands once it has passed the queue to the host', (command) => {
    const h = atVersion(new Harness(new WasmStore(testOptions(), build, 608 + 900)));
    for (const c of Array.from({ length: 16 }, () => h.open('resp'))) {
      h.send(c, 'MULTI\n');
      for (let n = 0; n < 72; n++) expect(h.send(c, `${command} ${'v'.repeat(60_000)}\n`)).toBe('+QUEUED\r\n');
    }
  });

  test('reports whether memory for clients is low', () => {
    const h = start();
    h.fill();
    expect(h.store.isClientMemoryLow!()).toBe(true);
    h.free();
    expect(h.store.isClientMemoryLow!()).toBe(false);
  });

  test('ends the transaction when it refuses a COMMIT', () => {
    const h = start();
    const c = h.open();
    h.send(c, 'BEGIN\nSET a 1\n');
    h.fill();
    expect(h.once(c, 'COMMIT\n')).toContain(noMemory);
    h.free();
    expect(h.send(c, 'GET a\nCOMMIT\n')).toMatch(/^\(nil\)\nERR no-transaction/);
  });
});
