/** The promises on the results page, each with its checkers and tests, and a quick command that tries it. */

const scenario = (name) => `npm run sim -- --scenario ${name} --seeds 1-3`;
const test = (path) => `npx vitest run ${path}`;

export const promises = [
  {
    promise: 'acknowledged writes survive a crash of all nodes, and the loss of unsynced data',
    checkers: ['durability', 'log durability', 'vote durability', 'commit durability'],
    tests: ['test/log/crash.test.ts', 'test/cluster/durability.proc.test.ts', 'test/outages/power-cuts.load.test.ts'],
    command: scenario('power-loss'),
  },
  {
    promise: 'replicas agree, also after damage to a minority of disks',
    checkers: ['Election Safety', 'Log Matching', 'Leader Completeness', 'State Machine Safety', 'state hash'],
    tests: ['test/raft/', 'test/cluster/repair.proc.test.ts'],
    command: scenario('elections'),
  },
  {
    promise: 'reads are linearizable, also during network partitions',
    checkers: ['linearizability', 'stale read'],
    tests: [
      'test/cluster/linearizable.proc.test.ts',
      'test/cluster/deposed-leader.proc.test.ts',
      'test/outages/partitions.load.test.ts',
    ],
    command: scenario('deposed-leader'),
  },
  {
    promise: 'transactions are strictly serializable',
    checkers: ['serializability'],
    tests: ['test/cluster/bank.proc.test.ts'],
    command: scenario('transactions'),
  },
  {
    promise: 'a resent write happens once',
    checkers: ['exactly once', 'commits once'],
    tests: ['test/cluster/exactly-once.proc.test.ts'],
    command: scenario('lost-replies'),
  },
  {
    promise: 'calls resume within the documented failover times, in simulated time',
    checkers: [],
    tests: ['test/client/failover.test.ts', 'test/server/failover.test.ts'],
    command: test('test/client/failover.test.ts'),
  },
  {
    promise: 'fenced writes never overlap',
    checkers: ['fences', 'locks', 'tokens'],
    tests: ['test/client/coordination/'],
    command: scenario('locks'),
  },
  {
    promise: 'a backup is one moment',
    checkers: ['backup'],
    tests: ['test/replica/backup/save.test.ts', 'test/archive/'],
    command: scenario('backups'),
  },
  {
    promise: 'rolling upgrades and rollbacks lose nothing',
    checkers: [],
    tests: ['test/cluster/upgrade.load.test.ts', 'test/cluster/rollback.load.test.ts'],
    command: test('--project proc test/cluster/released'),
  },
  {
    promise: 'applications work as well as on the last release',
    checkers: [],
    tests: ['test/tools/regressions.test.ts'],
    command: 'npm run regressions -- hot-key/60ms/64',
  },
  {
    promise: 'a denied command is denied on every path',
    checkers: [],
    tests: ['test/server/users/command-rules.test.ts'],
    command: test('test/server/users/command-rules.test.ts'),
  },
  {
    promise: 'replies match Redis',
    checkers: [],
    tests: ['test/redis/fixtures.proc.test.ts'],
    command: test('test/redis/fixtures.proc.test.ts'),
  },
];
