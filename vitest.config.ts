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

/** These files start processes or threads, or take much memory. They may run side by side. */
const slow = [
  // Slow files by their name.
  'test/**/*.long.test.ts',
  ...named('cli', 'user'),
  ...named('cluster', 'first-start', 'repair', 'snapshots'),
  ...named('embed', 'embed'),
  ...named('env', 'folder-lock'),
];
/** These files go through very many states or bytes in their own process. They run beside the last of those above. */
const states = [
  ...named('kernel', 'apply', 'compact', 'order', 'readers', 'table'),
  ...named('log', 'crash', 'crash-states', 'flips', 'repair', 'rot'),
  ...named('node', 'exactly-once', 'free-space', 'self-check', 'snapshot-transfer', 'cluster-discovery', 'versions'),
  ...named('node', 'connections', 'membership', 'redis-commands', 'request-timeout'),
  ...named('protocol', 'fuzz'),
  ...named('raft', 'simulation'),
  ...named('redis', 'input'),
  ...named('store', 'js-store', 'steps', 'wasm-memory', 'wasm-reserve', 'wasm-space'),
  ...named('transport', 'frame'),
];
/** These files load the machine for most of their time. Two at once use the time in which one waits for an election. */
const loads = named(
  'cluster',
  'bank',
  'durability',
  'exactly-once',
  'full-disk',
  'hot-path',
  'linearizable',
  'membership',
);
/** Each of these files takes the whole machine. */
const endurance = named('cluster', 'endurance');
const alone = [...endurance, ...named('sim', 'simulation.long')];

/**
 * The tests of clusters run a second time, with TLS between the nodes and for their clients. Not so these: the first
 * two always have TLS, and the last one starts a released program, which has none.
 */
const once = named('cluster', 'rotation.long', 'return.long', 'upgrade.long');
const setupFiles = ['test/support/encrypted.ts'];

/** Groups run one after the other, and the projects of a group share its workers. */
const group = (groupOrder: number, maxWorkers: number) => ({ maxWorkers, sequence: { groupOrder } });
const except = (...lists: readonly string[][]): string[] => [...configDefaults.exclude, ...lists.flat()];

export default defineConfig({
  test: {
    // This ends a test that hangs. It does not judge speed, because a busy machine takes ten times as long.
    testTimeout: 600_000,
    hookTimeout: 300_000,
    // Keeps compiled files for the next run.
    experimental: { fsModuleCache: true, fsModuleCachePath: '.cache/vitest' },
    projects: [
      {
        name: 'first',
        include: ['test/**/*.test.ts'],
        exclude: except(slow, states, loads, alone),
        // One worker more than a small machine has processors, because tests of terminals and sockets wait more than
        // they work.
        ...group(0, 3),
        // The files of a worker share their modules, so that it loads them once.
        isolate: false,
      },
      { name: 'slow', include: slow, exclude: except(loads, alone), ...group(1, 3) },
      { name: 'states', include: states, isolate: false, ...group(1, 3) },
      { name: 'loads', include: loads, ...group(2, 2) },
      { name: 'encrypted', include: named('cluster', '*'), exclude: except(once, alone), setupFiles, ...group(2, 2) },
      { name: 'alone', include: alone, ...group(3, 1) },
      { name: 'encrypted-alone', include: endurance, setupFiles, ...group(3, 1) },
    ].map((test) => ({ extends: true, test })),
  },
});
