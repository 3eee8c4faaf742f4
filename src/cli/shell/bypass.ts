/** Notices a typed command that would write a table's key without its indexes. It never changes the command. */

import { withInvocation } from '../../apps/terminal/call.js';
import { encodeLine } from '../../client/line-codec.js';
import { catalogKey } from '../../client/tables/layout.js';
import { isCatalog, type TableKey, tableKeyOf } from '../../client/tables/open.js';
import { shellWord } from '../../shared/base/shell-word.js';
import type { ClusterClient } from './cluster-client.js';
import { keysOfLine } from './denied.js';
import { withOwnConnection } from './keys.js';
import { nameOf } from './typed.js';

export interface Bypass {
  readonly warning: string;
  /** False if the user may not read the catalog. The command is then sent without a question. */
  readonly needsConsent: boolean;
}

type Session = Pick<ClusterClient, 'nodes' | 'authLine' | 'database'>;

export const declinedReply = 'ERR cancelled the command was not sent; answer y to bypass the table';

/** Returns undefined at once if no written key has the form of a table's. The promise never rejects. */
export function findBypass(line: string, session: Session): Promise<Bypass | undefined> | undefined {
  if (!/#|\\u0023/.test(line)) return undefined;
  const keys = keysOfLine(line, 'written').flatMap((key) => tableKeyOf(key) ?? []);
  return keys.length === 0 ? undefined : lookUp(nameOf(line), keys, session);
}

async function lookUp(command: string, keys: readonly TableKey[], session: Session): Promise<Bypass | undefined> {
  let denial: Bypass | undefined;
  for (const [name, key] of new Map(keys.map((one) => [one.name, one]))) {
    const reply = await readCatalog(name, session);
    const risk = `if ${name} is a table, this write bypasses its indexes`;
    if (reply.startsWith('ERR denied '))
      denial = { warning: `this user may not read ${catalogKey(name)}; ${risk}`, needsConsent: false };
    else if (!reply.startsWith('['))
      return { warning: `${catalogKey(name)} could not be read: ${reply}; ${risk}`, needsConsent: true };
    else if (isCatalog((JSON.parse(reply) as (string | null)[])[0] ?? undefined)) {
      const remedy = tableCommand(command, key, session.database);
      return { warning: `this write can break the indexes of the table ${name}; use: ${remedy}`, needsConsent: true };
    }
  }
  return denial;
}

/** Resolves with the reply of the first node that responds, or with the reason why the last one does not. */
async function readCatalog(name: string, { nodes, authLine, database }: Session): Promise<string> {
  let reason = '';
  for (const node of nodes)
    try {
      const line = encodeLine(['MGET', catalogKey(name)]);
      return await withOwnConnection(node, authLine?.toString(), database, (ask) => ask(line));
    } catch (error) {
      reason = `no node responds (${(error as Error).message})`;
    }
  return reason;
}

function tableCommand(command: string, { name, kind, rest }: TableKey, database: number): string {
  const deletes = ['DEL', 'DELEX', 'GETDEL', 'UNLINK'].includes(command);
  const args = {
    record: deletes ? ['delete', name, rest] : ['put', name, 'JSON'],
    entry: ['verify', name, '--repair'],
    catalog: [deletes ? 'drop' : 'show', name],
  }[kind];
  const [verb, ...operands] = args.map(shellWord);
  return `${withInvocation(`distributed table ${verb}`)} ${operands.join(' ')}${database ? ` --db ${database}` : ''}`;
}
