import { readFileSync } from 'node:fs';
import { describe, expect, test, vi } from 'vitest';
import { copyBytes, INITIAL_PAGES, KernelError, loadKernel, MAXIMUM_PAGES } from '../../../src/core/kernel/kernel.js';
import { wasm } from '../../../src/core/kernel/wasm.js';
import { builds, set, TestKernel } from './support.js';

const root = new URL('../../../', import.meta.url);
const text = (path: string) => readFileSync(new URL(path, root), 'utf8');
const seed = new Uint8Array(16);

test.each([
  'debug',
  'release',
  'test-debug',
  'test-release',
])('the %s module has no data segment, and imports only its memory, its base address and a few functions', (build) => {
  const wat = text(`build/${build}.wat`);
  expect(wat).not.toMatch(/^\s*\(data\b/m);
  const imports = [...wat.matchAll(/^\s*\(import "(\w+)" "(\w+)"/gm)].map((match) => `${match[1]}.${match[2]}`);
  expect(imports.sort()).toEqual([
    ...['commit', 'copy', 'length', 'owner', 'read', 'setOwner', 'write'].map((name) => `arenas.${name}`),
    'env.author',
    'env.authorize',
    'env.denied',
    'env.fail',
    'env.failed',
    'env.memory',
    'env.own',
    'env.owner',
    'env.reserves',
    'env.tracks',
  ]);
});

test('copyBytes copies into and out of shared memory, even above 2 GiB, and touches no adjacent byte', () => {
  const memory = new Uint8Array(new wasm.Memory({ initial: 40_000, maximum: 40_000, shared: true }).buffer);
  for (const n of [0, 1, 511, 512, 5001]) {
    const bytes = Uint8Array.from({ length: n + 3 }, (_, i) => 1 + (i % 251)).subarray(3);
    for (const at of [8, 2 ** 31 + 5]) {
      copyBytes(bytes, memory, at);
      const back = new Uint8Array(n + 4);
      copyBytes(memory.subarray(at - 1, at + n + 1), back, 1);
      expect([...back]).toEqual([0, 0, ...bytes, 0, 0]);
    }
  }
});

test('no Wasm global holds state: all are constants', () => {
  for (const build of ['debug', 'release']) {
    for (const [line] of text(`build/${build}.wat`).matchAll(/^\s*\(global .*$/gm)) {
      // These belong to the compiler's runtime for managed objects, which the kernel does not use.
      if (!line.includes('~lib/')) expect(line).not.toMatch(/\(mut /);
    }
  }
});

test("the loader's memory limits match those that the kernel was compiled with", () => {
  const { options } = JSON.parse(text('asconfig.json')) as {
    options: { initialMemory: number; maximumMemory: number };
  };
  expect([options.initialMemory, options.maximumMemory]).toEqual([INITIAL_PAGES, MAXIMUM_PAGES]);
});

test('a failed kernel assertion throws a KernelError that names it', () => {
  const kernel = loadKernel({ seed });
  expect(() => kernel.exports.stageSpace(0)).toThrow(KernelError);
  expect(() => kernel.exports.stageSpace(0)).toThrow(
    'kernel check 9 failed: a record was staged where there is no space for it',
  );
});

test('the error for too little address space suggests raising the ulimit', () => {
  class NoMemory {
    constructor() {
      throw new RangeError('WebAssembly.Memory(): could not allocate memory');
    }
  }
  const memory = vi.spyOn(wasm, 'Memory').mockImplementation(NoMemory as never);
  try {
    expect(() => loadKernel({ seed })).toThrow(/could not allocate memory.*lift the limit with: ulimit -v unlimited$/);
  } finally {
    memory.mockRestore();
  }
});

test('a seed of the wrong length and a constant that does not exist are refused', () => {
  expect(() => loadKernel({ seed: new Uint8Array(15) })).toThrow(/a seed has 16 bytes, not 15/);
  expect(() => loadKernel({ seed }).constant('NOTHING')).toThrow(/exports no constant NOTHING/);
});

describe.each(builds)('the loader of the %s kernel', (build) => {
  test('refreshes its typed-array views when the memory grows', () => {
    const kernel = new TestKernel(build);
    const before = kernel.kernel.u8;
    const value = 'x'.repeat(900_000);
    for (let i = 0; i < 12; i++) expect(kernel.run(set(`key ${i}`, value)).outcome).toBe(0);
    const after = kernel.kernel.u8;
    expect(after.length).toBeGreaterThan(before.length);
    expect(kernel.kernel.u32.length * 4).toBe(after.length);
    expect(kernel.kernel.f64.length * 8).toBe(after.length);
    for (let i = 0; i < 12; i++) expect(kernel.getCurrent(`key ${i}`)).toBe(value);
  });

  test('two kernels share nothing', () => {
    const [a, b] = [new TestKernel(build), new TestKernel(build)];
    a.run(set('k', 'a'));
    b.run(set('k', 'b'));
    expect([a.getCurrent('k'), b.getCurrent('k')]).toEqual(['a', 'b']);
  });
});
