/** Checks the requests of etcd's API as the commands that would do the same. */
import { clientKey } from '../../../shared/protocol/databases.js';
import { Access, categories } from '../../../shared/protocol/needs.js';
import {
  argsOf,
  commandDenial,
  type Denial,
  listingDenial,
  mayRange,
  mayRun,
  Refusal,
} from '../../../shared/protocol/permissions.js';
import { denialOf } from '../commands.js';
import type { Allowed } from '../context.js';
import type { StoredRange } from '../history/reader.js';
import { type EtcdRequest, Flag, flattened, isOperation, isPoint, type Operation, pointOf } from './requests.js';

export function denialOfRead(permissions: Allowed, range: StoredRange): Denial | undefined {
  if (permissions === 'all') return undefined;
  const [from, to] = range.map(clientKey) as [string, string];
  return denialOf(permissions, isPoint(range) ? ['get', from] : ['range', from, to, 'VALUES']);
}

export const denialOfPut = (permissions: Allowed, key: string): Denial | undefined =>
  denialOf(permissions, ['set', clientKey(key), '']);

function denialOfOperation(permissions: Exclude<Allowed, string>, operation: Operation): Denial | undefined {
  if (operation[0] === 'range') return denialOfRead(permissions, operation[1]);
  if (operation[0] === 'txn') return operation[1].map(([range]) => denialOfRead(permissions, range)).find(Boolean);
  const range = operation[0] === 'put' ? pointOf(operation[1]) : operation[1];
  const readDenial = operation[2] & Flag.previous ? denialOfRead(permissions, range) : undefined;
  if (operation[0] === 'put') return denialOfPut(permissions, operation[1]) ?? readDenial;
  const args = ['del', ...range.map(clientKey)];
  const isCovered = isPoint(range) || mayRange(permissions, argsOf(args), Access.write);
  return denialOf(permissions, args.slice(0, 2)) ?? (isCovered ? readDenial : listingDenial('del', args[1]!));
}

/** Checks both branches of a transaction, as etcd does, so a refusal reveals nothing about the keys. */
export function denialOfEtcd(permissions: Allowed, request: EtcdRequest): Denial | undefined {
  if (permissions === 'all') return undefined;
  if (permissions === 'none') return commandDenial('etcd', Refusal.login);
  if (isOperation(request))
    return flattened(request)
      .map((operation) => denialOfOperation(permissions, operation))
      .find(Boolean);
  const [command, category] = request[0] === 'compact' ? ['compact', categories.admin] : ['set', categories.write];
  return mayRun(permissions, command, category) ? undefined : commandDenial(command);
}
