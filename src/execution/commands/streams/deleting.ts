/** The commands that delete single entries of a stream. */

import { addCost } from '../../budget/deferred-cost.js';
import { type Command, type Family, syntaxError } from '../arguments.js';
import { integer } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { Failure, type Reply } from '../replies/reply.js';
import { Group } from './group.js';
import { type Id, idOf } from './ids.js';
import { Stream } from './stream.js';

function xdel(keyspace: Keyspace, [, key, ...texts]: readonly string[]): Reply {
  const stream = new Stream(keyspace, key!);
  if (!stream.exists) return 0;
  const { length } = texts.map((text) => idOf(text)).filter((id) => stream.delete(id));
  if (length > 0) stream.save('xdel');
  return length;
}

const badCount = new Failure('ERR Number of IDs must be a positive integer');

/** Parses `[KEEPREF | DELREF | ACKED] IDS count id…`, in any order, starting at `args[first]`. */
function optionsOf(args: readonly string[], first: number) {
  let policy: string | undefined;
  let texts: readonly string[] = [];
  for (let i = first; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    if (policy === undefined && /^(KEEPREF|DELREF|ACKED)$/.test(option)) policy = option;
    else if (option === 'IDS' && i + 1 < args.length) {
      const count = integer(args[++i]!, badCount, 1);
      texts = args.slice(i + 1, i + 1 + count);
      if (texts.length < count) throw new Failure('ERR The `numids` parameter must match the number of arguments');
      i += count;
    } else throw syntaxError;
  }
  return { policy: policy ?? 'KEEPREF', texts };
}

/** The per-id result codes of XDELEX and XACKDEL. `needed` means that a consumer group still needs the entry. */
const Outcome = { absent: -1, deleted: 1, needed: 2 } as const;

const isNeededBy = (group: Group, id: Id): boolean => id > group.lastId || group.findPending(id) !== undefined;

/** Implements XDELEX and XACKDEL. XACKDEL deletes only entries that are pending in its group. */
function deleteByPolicy(acknowledges: boolean): Command {
  return (keyspace, args) => {
    const stream = new Stream(keyspace, args[1]!);
    const { policy, texts } = optionsOf(args, acknowledges ? 3 : 2);
    const ackGroup = acknowledges ? Group.find(stream, args[2]!) : undefined;
    if (!stream.exists || (acknowledges && !ackGroup)) return texts.map(() => Outcome.absent);
    const ids = texts.map((text) => idOf(text));
    const groups = policy === 'KEEPREF' ? [] : [...Group.all(stream)];
    const { size } = stream.entries;
    const outcomes = ids.map((id) => {
      addCost(1 + groups.length);
      if (ackGroup && !ackGroup.acknowledge(id)) return Outcome.absent;
      if (policy === 'DELREF') for (const group of groups) group.acknowledge(id);
      else if (groups.some((group) => isNeededBy(group, id))) return Outcome.needed;
      return stream.delete(id) || ackGroup ? Outcome.deleted : Outcome.absent;
    });
    stream.save(stream.entries.size < size ? 'xdel' : undefined);
    return outcomes;
  };
}

export const deletingCommands: Family = { xdel, xdelex: deleteByPolicy(false), xackdel: deleteByPolicy(true) };
