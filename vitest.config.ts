/**
 * The suffix of a test file selects its project, and the project decides when the file runs: see
 * docs/internals/testing.md. `npx vitest run FILE` runs any file.
 */
import { configDefaults, defineConfig } from 'vitest/config';

const files = (pattern: string, ...except: readonly string[]) => ({
  include: [`test/${pattern}.test.ts`],
  exclude: [...configDefaults.exclude, ...except.map((other) => `test/${other}.test.ts`)],
});

/** Groups run one after the other, and the projects of a group share its workers. */
const group = (groupOrder: number, maxWorkers: number) => ({ maxWorkers, sequence: { groupOrder } });

/**
 * The cluster tests run a second time with TLS, except for these: the first two always use TLS, the third starts a
 * released version that has no TLS, and the last one uses raw sockets.
 */
const notRepeated = 'cluster/{rotation,login-storm,upgrade,arenas}.*';
const setupFiles = ['test/support/encrypted.ts'];

export default defineConfig({
  test: {
    // This ends a test that hangs. It does not judge speed, because a busy machine takes ten times as long.
    testTimeout: 600_000,
    hookTimeout: 300_000,
    // Keeps compiled files for the next run.
    experimental: { fsModuleCache: true, fsModuleCachePath: '.cache/vitest' },
    projects: [
      // Three workers keep two cores busy while one test waits for a socket. Without isolation the files of a worker
      // share their modules, so that it loads them once.
      { name: 'smoke', ...files('**/*.smoke'), isolate: false, ...group(0, 3) },
      { name: 'portable', ...files('**/*.portable'), isolate: false, ...group(0, 3) },
      { name: 'unit', ...files('**/*', '**/*.{smoke,portable,proc,long,load}'), isolate: false, ...group(0, 3) },
      { name: 'proc', ...files('**/*.proc'), ...group(1, 2) },
      { name: 'long', ...files('**/*.long'), ...group(2, 2) },
      { name: 'tls', ...files('cluster/*', '**/*.load', notRepeated), setupFiles, ...group(2, 2) },
      { name: 'load', ...files('**/*.load'), ...group(3, 1) },
      { name: 'tls-load', ...files('cluster/*.load', notRepeated), setupFiles, ...group(3, 1) },
    ].map((test) => ({ extends: true, test })),
  },
});
