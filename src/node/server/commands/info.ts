/** INFO, MEMORY STATS and CONFIG: what tools read about a node. A field with no meaning here is left out. */

import { spikeMs } from '../../../core/replica/metrics/meters.js';
import { syntaxError } from '../../../execution/commands/arguments.js';
import { requestBytesOf } from '../../../execution/commands/limits.js';
import { compileGlob } from '../../../execution/commands/listing/glob.js';
import { Failure, Fields, ok, type Reply, VerbatimText } from '../../../execution/commands/replies/reply.js';
import { integerIn, redisVersion } from '../../../execution/commands/table/lookup.js';
import { DATABASE_COUNT, storedKey } from '../../../shared/protocol/databases.js';
import { eventClassesIn, shownClasses, unknownClassIn } from '../../../shared/protocol/event-classes.js';
import { roleOf } from './clients.js';
import type { Request, Subcommands } from './handler.js';

/** A field of INFO. It is omitted if its value is undefined. */
type Field = readonly [name: string, value: string | number | undefined];
type Section = (request: Request) => readonly Field[];

/** A size field and its human-readable form, as Redis writes them. */
function sizeFields(name: string, bytes: number | undefined): readonly Field[] {
  if (bytes === undefined) return [];
  const unit = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
  return [
    [name, bytes],
    [`${name}_human`, `${(bytes / 1_024 ** unit).toFixed(unit === 0 ? 0 : 2)}${'BKMGTP'[unit]}`],
  ];
}

function processFields({ env, statistics }: Request['node']): readonly Field[] {
  const usage = env.usage?.();
  const seconds = Math.floor((env.clock.monotonic() - statistics.startedAt) / 1_000);
  return [
    ['os', usage?.os],
    ['process_id', usage?.pid],
    ['server_time_usec', Math.floor(env.clock.wall() * 1_000)],
    ['uptime_in_seconds', seconds],
    ['uptime_in_days', Math.floor(seconds / 86_400)],
  ];
}

function memoryFields({ env, replica, statistics }: Request['node']): readonly Field[] {
  const { usedBytes, logicalBytes, limitBytes } = replica.store.stats();
  const { residentBytes, machineBytes } = env.usage?.() ?? {};
  return [
    ...sizeFields('used_memory', usedBytes),
    ...sizeFields('used_memory_rss', residentBytes),
    ...sizeFields('used_memory_peak', statistics.updatePeak(usedBytes)),
    ['used_memory_dataset', logicalBytes],
    ...sizeFields('total_system_memory', machineBytes),
    ['mem_fragmentation_ratio', residentBytes && (residentBytes / Math.max(usedBytes, 1)).toFixed(2)],
    ...sizeFields('maxmemory', limitBytes),
  ];
}

/** Builds INFO commandstats. Untimed commands show `usec=0`, as the Prometheus exporter drops lines without `usec`. */
function commandStats({ node }: Request): readonly Field[] {
  const callCounts = node.statistics.sinceReset('commands').filter(([, calls]) => calls > 0);
  const rejectedCounts = new Map(node.statistics.sinceReset('rejected'));
  const failedCounts = new Map(node.statistics.sinceReset('failed'));
  return callCounts.map(([name, calls]) => {
    const { micros = 0, calls: timedCalls = 1 } = node.executor.activity.times.get(name) ?? {};
    const errors = `rejected_calls=${rejectedCounts.get(name) ?? 0},failed_calls=${failedCounts.get(name) ?? 0}`;
    return [
      `cmdstat_${name}`,
      `calls=${calls},usec=${micros},usec_per_call=${(micros / timedCalls).toFixed(2)},${errors}`,
    ];
  });
}

/**
 * The `maxmemory-policy` to report. BullMQ warns unless it is `noeviction`, so another policy is reported only if the
 * client's whole database is a cache.
 */
const policyOf = ({ node, client }: Pick<Request, 'node' | 'client'>): string =>
  node.caches.list.some(({ prefix }) => storedKey(client.database, '').startsWith(prefix))
    ? 'allkeys-lru'
    : 'noeviction';

const sections: Readonly<Record<string, Section>> = {
  server: ({ node }) => [
    ['redis_version', redisVersion],
    ['redis_mode', 'standalone'],
    ['tcp_port', node.replica.address.slice(node.replica.address.lastIndexOf(':') + 1)],
    ...processFields(node),
  ],
  clients: ({ node }) => [
    ['connected_clients', node.connections.connected],
    ['maxclients', node.connections.limiter.maxConnections],
    ['tracking_clients', node.tracking.size],
    ...Object.entries(node.tracking.totals).map(([name, count]): Field => [`tracking_total_${name}`, count]),
    ['blocked_clients', node.executor.waiters.size],
  ],
  memory: (request) => [...memoryFields(request.node), ['maxmemory_policy', policyOf(request)]],
  persistence: () => [['loading', 0]],
  stats: ({ node }) => [
    ...node.statistics.sinceReset('stats'),
    ['instantaneous_ops_per_sec', node.statistics.commandsPerSecond],
  ],
  replication: (request) => [
    ['role', roleOf(request)],
    [
      'connected_slaves',
      roleOf(request) === 'master' ? (request.node.replica.raft?.membership.membership.voters.length ?? 1) - 1 : 0,
    ],
  ],
  cpu: ({ node }) => {
    const usage = node.env.usage?.();
    return [
      ['used_cpu_sys', usage?.systemSeconds.toFixed(6)],
      ['used_cpu_user', usage?.userSeconds.toFixed(6)],
    ];
  },
  commandstats: commandStats,
  errorstats: ({ node }) =>
    node.statistics
      .sinceReset('errors')
      .map(([code, count]) => [`errorstat_${code}`, count > 0 ? `count=${count}` : undefined]),
  cluster: () => [['cluster_enabled', 0]],
  keyspace: ({ node: { executor, replica } }) =>
    (executor.limits.databases === 'on' ? replica.store.databaseSizes!() : [replica.store.stats()]).map(
      ({ keys, expiringKeys }, database) => [
        `db${database}`,
        keys === 0 ? undefined : `keys=${keys},expires=${expiringKeys},avg_ttl=0`,
      ],
    ),
};

export function info(request: Request): Reply {
  const requestedSections = request.args.slice(1).map((arg) => arg.toLowerCase());
  const wantsAllSections = requestedSections.includes('all') || requestedSections.includes('everything');
  const wantsDefaultSections = requestedSections.length === 0 || requestedSections.includes('default');
  const shownSections = Object.entries(sections).filter(
    ([name]) =>
      wantsAllSections || requestedSections.includes(name) || (wantsDefaultSections && name !== 'commandstats'),
  );
  const texts = shownSections.map(([name, section]) => {
    const lines = section(request).map(([field, value]) => (value === undefined ? '' : `${field}:${value}\r\n`));
    return `# ${name === 'cpu' ? 'CPU' : name[0]!.toUpperCase() + name.slice(1)}\r\n${lines.join('')}`;
  });
  return new VerbatimText(texts.join('\r\n'));
}

export function memoryStats({ node }: Request): Reply {
  const { usedBytes, logicalBytes, keys } = node.replica.store.stats();
  return new Fields([
    ['peak.allocated', node.statistics.updatePeak(usedBytes)],
    ['total.allocated', usedBytes],
    ['keys.count', keys],
    ['keys.bytes-per-key', keys === 0 ? 0 : Math.floor(usedBytes / keys)],
    ['dataset.bytes', logicalBytes],
  ]);
}

// CONFIG

/** The settings that CONFIG SET changes: properties of the slow log. */
const mutableSettings = [
  { name: 'slowlog-log-slower-than', property: 'thresholdMicros', min: -1, max: Number.MAX_SAFE_INTEGER },
  // The maximum is bounded because each slow log entry takes up to 6 KiB.
  { name: 'slowlog-max-len', property: 'maxLength', min: 0, max: 10_000 },
] as const;

const eventsSetting = 'notify-keyspace-events';

function settings({ node, client }: Request): Readonly<Record<string, string>> {
  const { limits } = node.executor;
  const scriptTimeout = String(node.options.scriptTimeoutMs);
  return {
    appendonly: 'yes',
    'busy-reply-threshold': scriptTimeout,
    'client-query-buffer-limit': String(requestBytesOf(limits)),
    databases: String(limits.databases === 'on' ? DATABASE_COUNT : 1),
    'latency-monitor-threshold': String(spikeMs),
    'lua-time-limit': scriptTimeout,
    'max-commit-bytes': String(limits.commitBytes),
    'max-reply-bytes': String(limits.replyBytes),
    maxclients: String(node.connections.limiter.maxConnections),
    maxmemory: String(node.replica.store.stats().limitBytes),
    'maxmemory-policy': policyOf({ node, client }),
    [eventsSetting]: shownClasses(node.notifications.events.classes),
    'proto-max-bulk-len': String(limits.valueBytes),
    save: '',
    ...Object.fromEntries(
      mutableSettings.map(({ name, property }) => [name, String(node.executor.activity.slowLog[property])]),
    ),
  };
}

/** Implements CONFIG GET. A setting that is requested by exact name is returned with the client's spelling. */
async function configGet(request: Request): Promise<Reply> {
  const { matcher } = request.node.executor;
  const matchedSettings = new Map<string, string>();
  const allSettings = Object.entries(settings(request));
  let patternError: Failure | undefined;
  await matcher.each(request.args.slice(2), (pattern) => {
    const glob = compileGlob(pattern.toLowerCase(), matcher);
    if (glob instanceof Failure) patternError = glob;
    else
      for (const [name, value] of allSettings)
        if (glob.matches(name, matcher)) matchedSettings.set(/[*?[]/.test(pattern) ? name : pattern, value);
  });
  return patternError ?? new Fields([...matchedSettings]);
}

/** Sets the cluster-wide keyspace event classes. Resolves when this node has applied the change. */
async function setEvents(node: Request['node'], classes: string): Promise<Failure | undefined> {
  const { requestTimeoutMs } = node.options;
  const answer = await node.askLeader({ request: 'events', ...(classes && { classes }) }, requestTimeoutMs);
  const { error } = JSON.parse(answer) as { error?: string };
  if (error !== undefined) return new Failure(`ERR CONFIG SET failed - ${error}`);
  await node.replica.conditions.until(() => node.notifications.events.classes === classes, requestTimeoutMs);
  return undefined;
}

/** Redis' units of memory, in which `k` is 1,000 and `kb` is 1,024. */
const memoryUnits = { b: 1, k: 1e3, kb: 1024, m: 1e6, mb: 1024 ** 2, g: 1e9, gb: 1024 ** 3 };

/** Whether a value for CONFIG SET equals one that CONFIG GET shows. */
function isSameValue(givenText: string, current: string): boolean {
  const [, digits, unit] = /^(\d{1,15})(b|[kmg]b?)$/.exec(givenText.toLowerCase()) ?? [];
  if (digits === undefined) return givenText.toLowerCase() === current;
  return String(Number(digits) * memoryUnits[unit as keyof typeof memoryUnits]) === current;
}

const whyUnchangeable = (setting: string): string =>
  setting === 'maxmemory-policy'
    ? 'declare the keys that may be evicted with distributed cache add'
    : `only ${mutableSettings.map(({ name }) => name).join(', ')} and ${eventsSetting} can be set`;

/** Changes all settings or none. A setting that cannot be changed accepts its current value. */
async function configSet(request: Request): Promise<Reply> {
  const { node, args } = request;
  const current = new Map(Object.entries(settings(request)));
  if (args.length % 2 !== 0) return syntaxError;
  const changes = new Map<(typeof mutableSettings)[number]['property'], number>();
  let classes: string | undefined;
  for (let at = 2; at < args.length; at += 2) {
    const givenText = args[at]!.slice(0, 128);
    const refusal = (why: string) =>
      new Failure(`ERR CONFIG SET failed (possibly related to argument '${givenText}') - ${why}`);
    if (givenText.toLowerCase() === eventsSetting) {
      const unsupportedClass = unknownClassIn(args[at + 1]!);
      if (unsupportedClass)
        return refusal(`the class '${unsupportedClass}' is not supported, only those in 'Ag$lshzxetdKE'`);
      classes = eventClassesIn(args[at + 1]!);
      continue;
    }
    const setting = mutableSettings.find(({ name }) => name === givenText.toLowerCase());
    if (!setting) {
      const currentValue = current.get(givenText.toLowerCase());
      if (currentValue !== undefined && isSameValue(args[at + 1]!, currentValue)) continue;
      return refusal(whyUnchangeable(givenText.toLowerCase()));
    }
    const { property, min, max } = setting;
    const value = integerIn(args[at + 1]!);
    if (changes.has(property)) return refusal('duplicate parameter');
    if (value === undefined) return refusal("argument couldn't be parsed into an integer");
    if (value < min || value > max) return refusal(`argument must be between ${min} and ${max} inclusive`);
    changes.set(property, value);
  }
  const failure = classes !== undefined && (await setEvents(node, classes));
  if (failure) return failure;
  for (const [property, value] of changes) node.executor.activity.slowLog[property] = value;
  return ok;
}

export const configCommands: Subcommands = {
  get: configGet,
  set: configSet,
  resetstat: ({ node }) => {
    node.statistics.reset();
    return ok;
  },
};
