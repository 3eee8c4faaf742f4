/** INFO and CONFIG GET: what clients and tools look at when they connect. */

import { requestBytesOf } from '../../commands/limits.js';
import { globOf } from '../../commands/listing/glob.js';
import { Failure, Fields, Prose, type Reply } from '../../commands/replies/reply.js';
import { redisVersion } from '../../commands/table/lookup.js';
import { roleOf } from './clients.js';
import type { Request, Subcommands } from './handler.js';

type Section = (request: Request) => readonly (readonly [name: string, value: string | number])[];

const sections: Readonly<Record<string, Section>> = {
  server: ({ node }) => [
    ['redis_version', redisVersion],
    ['redis_mode', 'standalone'],
    ['tcp_port', node.replica.address.slice(node.replica.address.lastIndexOf(':') + 1)],
  ],
  clients: ({ node }) => [
    ['connected_clients', node.connections.connected],
    ['maxclients', node.connections.limiter.maxConnections],
    ['blocked_clients', node.executor.waiters.size],
  ],
  memory: ({ node }) => {
    const { usedBytes, limitBytes } = node.replica.store.stats();
    return [
      ['used_memory', usedBytes],
      ['maxmemory', limitBytes],
      ['maxmemory_policy', 'noeviction'],
    ];
  },
  persistence: () => [['loading', 0]],
  stats: ({ node }) => {
    const { reads, encoded } = node.replica.store.stats().counters;
    return [['total_commands_processed', reads + encoded]];
  },
  replication: (request) => [
    ['role', roleOf(request)],
    [
      'connected_slaves',
      roleOf(request) === 'master' ? (request.node.replica.raft?.membership.membership.voters.length ?? 1) - 1 : 0,
    ],
  ],
  cluster: () => [['cluster_enabled', 0]],
  keyspace: ({ node }) => {
    const { keys, expiringKeys } = node.replica.store.stats();
    return keys === 0 ? [] : [['db0', `keys=${keys},expires=${expiringKeys},avg_ttl=0`]];
  },
};

export function info(request: Request): Reply {
  const asked = request.args.slice(1).map((word) => word.toLowerCase());
  const isAll = asked.length === 0 || ['all', 'default', 'everything'].some((word) => asked.includes(word));
  const shown = Object.entries(sections).filter(([name]) => isAll || asked.includes(name));
  const texts = shown.map(([name, section]) => {
    const lines = section(request).map(([field, value]) => `${field}:${value}\r\n`);
    return `# ${name[0]!.toUpperCase()}${name.slice(1)}\r\n${lines.join('')}`;
  });
  return new Prose(texts.join('\r\n'));
}

// CONFIG

function settings({ node }: Request): Readonly<Record<string, string>> {
  const { limits } = node.executor;
  const scriptTimeout = String(node.options.scriptTimeoutMs);
  return {
    appendonly: 'yes',
    'busy-reply-threshold': scriptTimeout,
    'client-query-buffer-limit': String(requestBytesOf(limits)),
    databases: '1',
    'lua-time-limit': scriptTimeout,
    'max-commit-bytes': String(limits.commitBytes),
    'max-reply-bytes': String(limits.replyBytes),
    maxmemory: String(node.replica.store.stats().limitBytes),
    'maxmemory-policy': 'noeviction',
    'notify-keyspace-events': '',
    'proto-max-bulk-len': String(limits.valueBytes),
    save: '',
  };
}

/** A setting that is asked for by its name is shown with the name that was given. */
async function configGet(request: Request): Promise<Reply> {
  const { matcher } = request.node.executor;
  const found = new Map<string, string>();
  const all = Object.entries(settings(request));
  let refused: Failure | undefined;
  await matcher.each(request.args.slice(2), (pattern) => {
    const glob = globOf(pattern.toLowerCase(), matcher);
    if (glob instanceof Failure) refused = glob;
    else
      for (const [name, value] of all)
        if (glob.matches(name, matcher)) found.set(/[*?[]/.test(pattern) ? name : pattern, value);
  });
  return refused ?? new Fields([...found]);
}

export const configCommands: Subcommands = { get: configGet };
