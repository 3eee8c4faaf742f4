/**
 * Which tests run when: `npm test` runs the project `first`, `.ci/run` and `npm run test:all` all projects, and
 * `npx vitest run FILE` any file.
 *
 * `first` is a choice that covers each feature once. A file that no list names
 * is in `rest`, so a new test does not slow down the loop of a change. The other projects group slow files by what they
 * can run beside.
 */
import { configDefaults, defineConfig } from 'vitest/config';

const named = (folder: string, ...names: readonly string[]): string[] =>
  names.map((name) => `test/${folder}/**/${name}.test.ts`);

/** The folders of the tests of a whole node. */
const node = '{commands,executor,server,replica}';

/** A name is looked up in the folder and below it. */
const first = [
  'test/{docs,docs-events,package,tidy}.test.ts',
  // The planted bugs still apply to the sources.
  'test/tools/{faults,mutants}.test.ts',
  // Consensus and storage.
  ...named('raft', 'core', 'golden', 'paper*', 'repair'),
  ...named('log', 'free-space', 'log', 'real', 'record', 'snapshot'),
  ...named('transport', 'golden', 'links', 'real'),
  ...named('kernel', 'hash', 'kernel', 'layout'),
  ...named('store', 'changes', 'rounds', 'wasm-commands', 'wasm-release'),
  // Nodes, in the simulation.
  ...named(node, 'replica', 'founding', 'members', 'memory-limit', 'reads', 'restart', 'snapshots', 'expiry', 'file'),
  ...named(node, 'logins', 'permissions', 'tls', 'sentinel', 'lua', 'messages', 'packed', 'scripts'),
  ...named('redis', 'commands', 'transactions', 'runs'),
  ...named('commands/collections', 'commands', 'streams'),
  ...named('protocol', 'cluster', 'sniff'),
  ...named('sim', 'example'),
  ...named('tools/sim', 'raft', 'serializability'),
  // What users run.
  ...named('client', 'cache', 'db', 'locks', 'once', 'watch'),
  ...named('cli', 'display', 'import-files', 'program', 'status', 'typed'),
  ...named('probes', 'metrics'),
  ...named('test-server', 'time'),
  ...named('ui', 'page'),
  // Real processes.
  'test/features.test.ts',
];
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
  ...named(node, 'exactly-once', 'free-space', 'self-check', 'snapshot-transfer', 'cluster-discovery', 'versions'),
  ...named(node, 'connections', 'membership', 'redis-commands', 'request-timeout'),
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
  // Released programs end scripts after a fixed time, which they would pass beside the builds of other tests.
  'upgrade.long',
);
/** Each of these files takes the whole machine. */
const endurance = named('cluster', 'endurance');
const alone = [
  ...endurance,
  ...named('executor', 'borders.long', 'flush.long'),
  ...named('soak', 'applications.long'),
  ...named('tools/sim', 'simulation.long'),
];

/**
 * The tests of clusters run a second time, with TLS between the nodes and for their clients. Not so these: the first
 * two always have TLS, the third starts a released program, which has none, and the last one uses raw sockets.
 */
const once = named('cluster', 'rotation.long', 'return.long', 'upgrade.long', 'arenas.long');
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
      // One worker more than a small machine has processors, because tests of terminals and sockets wait more than
      // they work. Without isolation the files of a worker share their modules, so that it loads them once.
      { name: 'first', include: first, exclude: except(slow, states), isolate: false, ...group(0, 3) },
      {
        name: 'rest',
        include: ['test/**/*.test.ts'],
        exclude: except(first, slow, states, loads, alone),
        isolate: false,
        ...group(0, 3),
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
