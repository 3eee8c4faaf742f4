/** Creates the workloads of a run, and drives them through one interface. */
import type { Plan } from '../plan.js';
import { Backups } from './backups.js';
import { Bulk } from './bulk.js';
import { Caches } from './caches.js';
import { Calls } from './connect/calls.js';
import { ClientCaches } from './connect/client-caches.js';
import { Coordination } from './connect/coordination.js';
import { Deployments } from './connect/deployments.js';
import { Elements } from './connect/elements.js';
import { HotField } from './connect/hot-field.js';
import { Jobs } from './connect/jobs.js';
import { Journal } from './connect/journal.js';
import { Messaging } from './connect/messaging.js';
import { Tables } from './connect/tables.js';
import { Databases } from './databases.js';
import { Deadlines } from './deadlines.js';
import { Etcd } from './etcd/etcd.js';
import { Events } from './events.js';
import { Fields } from './fields.js';
import { Freshness } from './freshness.js';
import { Functions } from './functions.js';
import { Gates } from './gates.js';
import { History } from './history.js';
import { Large } from './large.js';
import { Lists } from './lists.js';
import { Mixed } from './mixed.js';
import { Queues } from './queues.js';
import { Registers } from './registers.js';
import { Retries } from './retries.js';
import { Scripts } from './scripts.js';
import { Singles } from './singles.js';
import type { WorkloadName } from './table.js';
import type { FinalReader, WorkloadContext } from './worker.js';

interface Workload {
  start(plan: Plan): void;
  /** The keys whose values `final` receives after the run. */
  readonly finalKeys?: readonly string[];
  final?(key: string, value: string | null): void;
  /** Called when all workloads have their final values. Throws a Violation. */
  check?(reader: FinalReader): void | Promise<void>;
  /** The keys that may have pages. The run deletes them at its end, and no page may remain. */
  readonly keys?: readonly string[];
  readonly counts?: object;
}

/** These are read and cleaned up even if the plan does not start them. Some share keys with other workloads. */
const alwaysChecked: readonly string[] = ['registers', 'singles', 'lists', 'mixed', 'large'] satisfies WorkloadName[];

/** The order is that of the final reads, so it is part of each trace. */
function createAll(context: WorkloadContext, { seed, faults }: Plan) {
  const lists = new Lists(context);
  const singles = new Singles(context);
  const hasOnlyClockSteps = faults.every(({ kind }) => kind.startsWith('clock jumps'));
  return {
    registers: new Registers(context),
    singles,
    'write once': { start: () => singles.startWriteOnce() },
    retries: new Retries(context),
    calls: new Calls(context),
    lists,
    scripts: new Scripts(context, lists),
    mixed: new Mixed(context, lists),
    large: new Large(context),
    caches: new Caches(context),
    elements: new Elements(context),
    messaging: new Messaging(context),
    journal: new Journal(context),
    deployments: new Deployments(context),
    jobs: new Jobs(context, hasOnlyClockSteps),
    backups: new Backups(context, seed),
    bulk: new Bulk(context),
    'client caches': new ClientCaches(context),
    coordination: new Coordination(context, !faults.some(({ kind }) => kind === 'clock drifts')),
    databases: new Databases(context),
    deadlines: new Deadlines(context),
    etcd: new Etcd(context),
    events: new Events(context),
    fields: new Fields(context),
    freshness: new Freshness(context),
    functions: new Functions(context),
    history: new History(context),
    gates: new Gates(context),
    'hot field': new HotField(context),
    queues: new Queues(context),
    tables: new Tables(context),
  } satisfies Record<WorkloadName, Workload>;
}

export function createWorkloads(context: WorkloadContext, plan: Plan) {
  const byName = createAll(context, plan);
  const all = Object.entries<Workload>(byName);
  const checked = all.flatMap(([name, one]) => ([...alwaysChecked, ...plan.workloads].includes(name) ? one : []));
  return {
    byName,
    keys: () => checked.flatMap(({ keys = [] }) => keys),
    counts: (): Record<string, number> => Object.assign({}, ...all.map(([, { counts }]) => counts)),
    async check(reader: FinalReader): Promise<void> {
      for (const one of checked)
        for (const [key, value] of await reader.read(one.finalKeys ?? [])) one.final?.(key, value);
      for (const one of checked) await one.check?.(reader);
      // Three workloads add to the history of `lists`, so it is checked last.
      const { lists, mixed, scripts } = byName;
      scripts.endSequenced();
      mixed.end();
      // The store in JavaScript cannot read collections.
      const node = context.stage.members.find(({ store }) => store !== 'js');
      const mixedLists = node && (await mixed.finalLists((lines) => reader.ask(node, lines)));
      lists.checkHistory(await reader.read(lists.keys), mixedLists);
    },
  };
}
