/**
 * User confirmation for imports that delete keys. Every source has an identity and a scope. An import deletes only
 * inside the scope (extra-keys.ts), and asks before it trusts a new identity (follow/identity.ts). On a terminal it
 * also says how many keys it will delete. Scripts get no question, because they could not answer it.
 */
import { CliError, printNotice } from '../terminal/report.js';
import { pluralize } from './streams.js';

export interface Consent {
  /** Skips the question, and trusts the server that answers now. */
  readonly yes?: boolean;
  /** Prompts the user. Undefined without a terminal. */
  readonly ask?: ((question: string) => Promise<boolean>) | undefined;
}

/**
 * On a terminal, announces the deletion of `count` of the `total` keys in scope. Asks first if that is more than half,
 * and throws if the user declines.
 */
export async function confirmDeletion(flag: string, count: number, total: number, { yes, ask }: Consent) {
  if (!ask || count === 0) return;
  printNotice(`${flag} will delete ${count.toLocaleString('en')} of ${pluralize(total, 'key')}`);
  if (!yes && count > total / 2 && !(await ask('Delete them?'))) throw new CliError('no key was deleted');
}
