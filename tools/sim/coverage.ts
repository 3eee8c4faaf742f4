/**
 * What the simulation must reach. Its checkers pass trivially if a workload stops doing its work, so counters have
 * minimums. Most workloads run in only some plans, and a minimum is an average over these eligible seeds.
 */
import { crossings } from './age.js';
import { faultKinds } from './faults/faults.js';
import { type Plan, planOf } from './plan.js';
import type { RunReport } from './run.js';
import type { WorkloadName } from './workloads/table.js';

/** One line of `npm run sim -- --json`. */
export type SeedReport = Omit<RunReport, 'plan'> & { readonly seed: number };

interface Workload {
  readonly name: string;
  readonly appliesTo: (plan: Plan) => boolean;
  /** For each counter or fault, the rate per eligible seed that it must exceed. A rare one needs `minRareCount`. */
  readonly minimums: Readonly<Record<string, number | 'rare'>>;
}

/** The fixed seeds of the coverage set (tools/ci/seed-sets.mjs), and those that run twice to check determinism. */
export const fullSeeds = Array.from({ length: 720 }, (_, i) => i + 1);
export const repeatedSeeds = fullSeeds.filter((seed) => seed % 36 === 0);
/** The minimum of a rare counter, for all seeds together. */
const minRareCount = 4;

const gate = { firstSeed: 10_001, seeds: 20, seedsPerWorkload: 3 };

const kinds = faultKinds.map(({ name }) => name);
const allRare = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, 'rare' as const]));
const isKernelOnly = (plan: Plan): boolean => !plan.stores.includes('js');
const hasSteadyClocks = (plan: Plan): boolean => !plan.faults.some(({ kind }) => kind.startsWith('clock '));
const hasTinyThresholds = (plan: Plan): boolean => plan.options.thresholds !== undefined;

/** The minimums of the runs that have a workload and meet the `condition`. */
function ofWorkload(
  workload: WorkloadName,
  minimums: Workload['minimums'],
  { name = workload, condition = () => true }: { name?: string; condition?: Workload['appliesTo'] } = {},
): Workload {
  return { name, appliesTo: (plan) => plan.workloads.includes(workload) && condition(plan), minimums };
}

/** A workload without minimums is listed so that the gate's seeds include it. */
export const workloads: readonly Workload[] = [
  {
    name: 'every run',
    appliesTo: () => true,
    minimums: {
      acknowledged: 1,
      unknown: 1,
      elections: 1,
      hashes: 1,
      'footprints reserved': 1,
      'requests parked': 1,
      ...allRare(kinds),
      refused: 'rare',
      'plain writes held': 'rare',
      'log times held': 'rare',
      'leader dies in a joint membership': 'rare',
      'removed node returns': 'rare',
      repaired: 'rare',
      'stopped by itself': 'rare',
      'up after its disk had lied': 'rare',
    },
  },
  ofWorkload('lists', { commits: 1, conflicts: 1, snapshots: 1, ranges: 1, 'failed transactions': 1 }),
  ofWorkload('scripts', { execs: 1, scripts: 1, 'scripts sent again': 1 }),
  ofWorkload(
    'scripts',
    { 'scripts led by the store in JavaScript': 12.86 },
    { name: 'both stores', condition: (plan) => new Set(plan.stores).size === 2 },
  ),
  ofWorkload('functions', { 'libraries replaced': 1, 'function calls': 1 }),
  ofWorkload('mixed', {
    'mixed commits': 10,
    'mixed conflicts': 3,
    'mixed commits with a fence': 1,
    'mixed commits refused by a fence': 0.5,
    'mixed commits confirmed by a retry': 1,
    'queued appends that met another type': 0.5,
  }),
  ofWorkload('backups', { backups: 2.5, 'marks of log feeds': 2.5, 'backups from memory': 'rare' }),
  ofWorkload('calls', { 'calls answered': 1, 'calls of unknown outcome': 1 }),
  ofWorkload('calls', { 'calls that mix a pipeline': 1.1 }, { name: 'mixed pipelines', condition: isKernelOnly }),
  ofWorkload('coordination', {
    locks: 1.1,
    'locks of Redis clients': 1.1,
    'leases of Redis clients': 1.1,
    'writes under a lease': 1.1,
    'fenced writes': 1.1,
    'events watched': 1.1,
    'watch resets': 'rare',
    'fenced writes refused': 'rare',
  }),
  ofWorkload('client caches', {
    'local hits': 3.15,
    'misses computed once': 3.15,
    'cache writes made up for': 3.15,
    'computations that outlasted an outage': 3.15,
  }),
  ofWorkload('queues', { 'elements delivered': 1.64, 'sleepers woken': 'rare', 'collections of 64 elements': 'rare' }),
  ofWorkload('elements', { 'elements popped by connect': 1.81 }),
  ofWorkload('messaging', { 'elements of blpop': 2.31, 'elements of blmove': 2.31 }),
  ofWorkload(
    'messaging',
    { 'entries consumed': 4.9, 'entries delivered again': 4.9, 'entries handled twice': 4.9 },
    { name: 'consumers', condition: (plan) => !hasTinyThresholds(plan) },
  ),
  ofWorkload(
    'messaging',
    { 'messages received': 3.07, 'subscription resets': 3.07 },
    { name: 'subscriptions', condition: (plan) => !plan.isSecure },
  ),
  ofWorkload('deployments', { 'jobs done': 8, 'dead letters': 1.5, 'graceful stops checked': 4, 'repeats timed': 0.5 }),
  // Repeats are timed only until a clock fails.
  ofWorkload('deployments', {}, { name: 'deployments with steady clocks', condition: hasSteadyClocks }),
  ofWorkload('jobs', {
    'jobs of work': 1,
    'last deliveries': 1,
    'renewed jobs': 0.5,
    'dead letters put back': 'rare',
    'scheduled jobs': 1,
    'cancelled jobs': 0.5,
    'errors kept': 0.5,
    'backoffs timed': 'rare',
  }),
  ofWorkload('tables', {
    'records written': 5,
    'table snapshots checked': 2,
    'live pages checked': 3,
    'indexes built': 'rare',
  }),
  ofWorkload('journal', { 'journal commits': 15, 'journal reruns': 5, 'writes not awaited': 20 }),
  {
    name: 'tiny thresholds',
    appliesTo: hasTinyThresholds,
    minimums: {
      chains: 1.91,
      'chains of several pieces': 1.91,
      'large strings written': 1.91,
      'chains interrupted': 'rare',
      'subtrees cut': 'rare',
    },
  },
  ofWorkload('deadlines', { 'deadlines passed': 'rare' }),
  ofWorkload('events', { 'events of writes': 'rare' }),
  ofWorkload('fields', { 'fields seen expired': 'rare' }),
  ofWorkload('databases', { 'flushed databases': 'rare' }),
  ofWorkload('bulk', { 'exclusive entries': 'rare' }),
  ofWorkload('caches', {}),
  ofWorkload('etcd', {
    'etcd events': 'rare',
    'etcd progress': 'rare',
    'etcd old reads': 'rare',
    'etcd leases ended': 'rare',
  }),
  ofWorkload('history', { 'old states read': 'rare', 'old changes read': 'rare', reverts: 'rare' }),
  {
    name: 'upgrade',
    appliesTo: (plan) => plan.upgrade !== undefined,
    minimums: { 'upgrades to large requests': 'rare' },
  },
  { name: 'aged', appliesTo: (plan) => plan.age !== 0, minimums: allRare(crossings) },
];

/** Each workload asks for the plan of each seed, and drawing one is slow. */
const plans = new Map<number, Plan>();

export function isEligible(workload: Workload, seed: number): boolean {
  if (!plans.has(seed)) plans.set(seed, planOf(seed, { kinds }));
  return workload.appliesTo(plans.get(seed)!);
}

/** The first seeds that run each workload often enough, filled up with their neighbours. */
export function gateSeeds(): number[] {
  const candidates = fullSeeds.map((_, i) => gate.firstSeed + i);
  const chosen = new Set<number>();
  const eligible = workloads.map((workload) => candidates.filter((seed) => isEligible(workload, seed)));
  // The seeds of the rarest workloads serve common ones too.
  for (const seeds of eligible.sort((a, b) => a.length - b.length))
    for (const seed of seeds)
      if (seeds.filter((one) => chosen.has(one)).length < gate.seedsPerWorkload) chosen.add(seed);
  for (const seed of candidates) if (chosen.size < gate.seeds) chosen.add(seed);
  return [...chosen].sort((a, b) => a - b);
}

function totalsOf(reports: readonly SeedReport[]) {
  return workloads.flatMap((workload) => {
    const eligible = reports.filter(({ seed }) => isEligible(workload, seed));
    return Object.entries(workload.minimums).map(([counter, minimum]) => {
      const total = eligible.reduce((sum, { counts, faults }) => sum + (counts[counter] ?? faults[counter] ?? 0), 0);
      return { counter, minimum, total, seeds: eligible.length };
    });
  });
}

/** Describes the frequent counters that do not exceed this share of their minimum. */
export function lowRates(reports: readonly SeedReport[], share = 1): string[] {
  return totalsOf(reports).flatMap(({ counter, minimum, total, seeds }) =>
    minimum === 'rare' || total > minimum * share * seeds
      ? []
      : `${counter}: ${total} in ${seeds} eligible seeds, expected more than ${minimum * share} per seed`,
  );
}

/** For the counters that 240 random seeds seldom reach: the flags of short runs that aim at them. */
export const aimedRuns: Readonly<Record<string, readonly string[]>> = {
  'chains interrupted': ['--scenario', 'chains'],
  'trash number crossed 2^31': ['--scenario', 'queues', '--age', '31'],
  'trash number crossed 2^32': ['--scenario', 'queues', '--age', '32'],
};

/** Describes the seeds that have different traces in `reports` and in `repeats`. */
const nondeterministic = (reports: readonly SeedReport[], repeats: readonly SeedReport[]): string[] =>
  repeats
    .filter(({ seed, traceHash }) => reports.some((report) => report.seed === seed && report.traceHash !== traceHash))
    .map(({ seed }) => `seed ${seed} is not deterministic`);

/**
 * Describes what a run lacks. `reports` has the first of `fullSeeds`, and `repeats` has those of `repeatedSeeds`.
 * `aimedCounts` has what `aimedRuns` add to their counters.
 */
export function shortfalls(
  reports: readonly SeedReport[],
  repeats: readonly SeedReport[],
  aimedCounts: Readonly<Record<string, number>> = {},
): string[] {
  return [
    ...lowRates(reports),
    ...totalsOf(reports)
      .map((row) => ({ ...row, total: row.total + (aimedCounts[row.counter] ?? 0) }))
      .filter(({ minimum, total }) => minimum === 'rare' && total < minRareCount)
      .map(({ counter, total }) => `${counter}: ${total} in all, expected at least ${minRareCount}`),
    ...nondeterministic(reports, repeats),
  ];
}
