/**
 * Which tests run when: `npm test` runs the first part, `npm run test:all` both, `npx vitest run FILE` any file.
 *
 * A file is in the first part unless it is listed here as slow by nature: it goes through very many states, loads a
 * cluster, kills nodes for a while, or builds and installs. The first part must take less than four minutes on two
 * cores.
 */
import { configDefaults, defineConfig } from 'vitest/config';

const named = (folder: string, ...names: readonly string[]): string[] =>
  names.map((name) => `test/${folder}/**/${name}.test.ts`);

/** These files may run side by side. */
const slow = [
  // Slow files by their name.
  'test/**/*.long.test.ts',
  ...named('cluster', 'first-start', 'repair', 'snapshots'),
  ...named('kernel', 'compact'),
  ...named('log', 'crash', 'crash-states', 'flips', 'repair', 'rot'),
  ...named('node', 'exactly-once', 'room', 'self-check', 'snapshot-transfer', 'standing', 'versions'),
  ...named('protocol', 'fuzz'),
  ...named('raft', 'simulation'),
  ...named('store', 'wasm-memory', 'wasm-room'),
];
/** Each of these files takes the whole machine. */
const loads = [
  ...named('cluster', 'bank', 'durability', 'endurance', 'exactly-once', 'full-disk', 'hot-path'),
  ...named('cluster', 'linearizable', 'membership'),
  ...named('sim', 'simulation.long'),
];

/** These files run a second time, with TLS between the nodes and for their clients. */
const encrypted = [
  ...named('cluster', 'bank', 'durability', 'exactly-once', 'first-start', 'linearizable', 'membership'),
  ...named('cluster', 'protocol', 'repair', 'snapshots', 'contention', 'listing.long', 'overload.long'),
];

export default defineConfig({
  test: {
    // This ends a test that hangs. It does not judge speed, because a busy machine takes ten times as long.
    testTimeout: 600_000,
    hookTimeout: 300_000,
    // Keeps compiled files for the next run.
    experimental: { fsModuleCache: true, fsModuleCachePath: '.cache/vitest' },
    projects: [
      {
        extends: true,
        test: {
          name: 'first',
          include: ['test/**/*.test.ts'],
          exclude: [...configDefaults.exclude, ...slow, ...loads],
          // One more than a small machine has processors, because tests of terminals and sockets wait more than they
          // work.
          maxWorkers: 3,
          // The files of a worker share their modules, so that it loads them once.
          isolate: false,
          sequence: { groupOrder: 0 },
        },
      },
      {
        extends: true,
        test: {
          name: 'slow',
          include: slow,
          exclude: [...configDefaults.exclude, ...loads],
          maxWorkers: 3,
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: { name: 'loads', include: loads, maxWorkers: 1, fileParallelism: false, sequence: { groupOrder: 2 } },
      },
      {
        extends: true,
        test: {
          name: 'encrypted',
          include: encrypted,
          setupFiles: ['test/support/encrypted.ts'],
          maxWorkers: 1,
          fileParallelism: false,
          sequence: { groupOrder: 3 },
        },
      },
    ],
  },
});
