/** The compatibility report of `import --dry-run`: features that a running Redis uses and a cluster lacks. */
import type { Address } from '../../client/address.js';
import { newUser } from '../../core/replica/users/record.js';
import { applyRules } from '../../core/replica/users/rules.js';
import { internalCommands } from '../../shared/protocol/command-sets/import.js';
import { redisRows } from '../../shared/protocol/redis-commands.js';
import { Failure, type RespValue } from '../../shared/protocol/resp-client.js';
import { withInvocation } from '../terminal/call.js';
import { printable } from '../terminal/report.js';
import { displayKey } from './import-stats.js';
import { Redis } from './redis.js';
import type { Args } from './source.js';
import { pluralize } from './streams.js';

/** Rules that a cluster does not need: `alldbs`, which every user has, and the importer's replication commands. */
const ignoredRules = /^(alldbs|[+-](psync|replconf))$/;

/** Builds the report. No line is indented, because scripts read indented lines as reasons for skipped keys. */
export async function compatibilityOf(url: Address): Promise<string> {
  const redis = await Redis.open(url);
  const [info, users] = await redis
    .ask([
      ['INFO', 'ALL'],
      ['ACL', 'LIST'],
    ])
    .finally(() => redis.close());
  const lines = [
    ...(typeof info === 'string'
      ? serverFindings(info)
      : [cannotCheck('commands, modules and eviction', '+info', info)]),
    ...(Array.isArray(users) ? users.flatMap(userFindings) : [cannotCheck('users', '+acl|list', users)]),
  ];
  return lines.map((line) => `${printable(line)}\n`).join('');
}

function cannotCheck(what: string, permission: string, reply: RespValue | undefined): string {
  const isDenied = reply instanceof Failure && reply.code === 'NOPERM';
  return `cannot check ${what}: ${isDenied ? `the Redis user needs ${permission}` : 'Redis does not report it'}`;
}

/**
 * Whether a stock server loads this module by default. Such modules are not reported, because any use of them shows up
 * as missing commands or skipped keys.
 */
function isBuiltIn(module: string, info: string): boolean {
  if (/^valkey_version:/m.test(info)) return module === 'lua';
  return (
    Number(/^redis_version:(\d+)/m.exec(info)?.[1]) >= 8 && /^(vectorset|bf|search|timeseries|ReJSON)$/.test(module)
  );
}

export function serverFindings(info: string): Args {
  const usedCommands = [...info.matchAll(/^cmdstat_([^:]+):calls=([1-9]\d*)/gm)]
    .map(([, name, calls]) => ({ name: name!.toLowerCase(), calls: Number(calls) }))
    .filter(({ name }) => !internalCommands.has(name));
  const missingCommands = usedCommands
    .filter(({ name }) => !redisRows.has(name))
    .sort((a, b) => b.calls - a.calls)
    .map(({ name, calls }) => `${name.toUpperCase().replace('|', ' ')} (${pluralize(calls, 'call')})`);
  const modules = [...info.matchAll(/^module:name=([^,]+)/gm)]
    .map(([, name]) => name!)
    .filter((name) => !isBuiltIn(name, info));
  const policy = /^maxmemory:[1-9]/m.test(info) ? /^maxmemory_policy:(?!noeviction)(\S+)/m.exec(info)?.[1] : undefined;
  const remedy = withInvocation('declare them with distributed cache add PREFIX, or a full cluster refuses writes');
  return [
    usedCommands.length === 0 ? 'cannot check commands: Redis has no statistics of them' : '',
    usedCommands.length > 0 && missingCommands.length === 0
      ? 'Distributed has every command in the statistics of Redis'
      : '',
    missingCommands.length > 0 ? `Redis has run commands that Distributed lacks: ${missingCommands.join(', ')}` : '',
    modules.length > 0 ? `Redis has modules, whose commands and types Distributed lacks: ${modules.join(', ')}` : '',
    policy ? `Redis evicts keys (${policy}), and a cluster evicts only those of caches; ${remedy}` : '',
  ].filter((line) => line !== '');
}

/** Reports the unsupported rules in one ACL LIST line. Password hashes are never printed. */
function userFindings(line: string): Args {
  const [, name = '', ...rules] = line.match(/\([^)]*\)|\S+/g) ?? [];
  const refusedRules = rules.filter(
    (rule) =>
      !rule.startsWith('#') && !ignoredRules.test(rule) && typeof applyRules(newUser(name), [rule]) === 'string',
  );
  if (refusedRules.length === 0) return [];
  const reason = 'it accepts only its own commands, key prefixes and exact keys';
  return [
    `the user ${displayKey(name)} has rules that Distributed refuses, because ${reason}: ${refusedRules.join(' ')}`,
  ];
}
