/** Where a verb runs: in a shell, or at the prompt, which has its own login and owns the terminal. */
import { printNotice } from '../../apps/terminal/report.js';
import { loginFor } from '../../client/login.js';
import { isConfirmed } from '../confirm.js';

export interface VerbHost {
  readonly login: typeof loginFor;
  /** Ends the verb's client. */
  readonly signal?: AbortSignal;
  notice(text: string): void;
  confirm(question: string): Promise<boolean>;
}

const shell: VerbHost = { login: loginFor, notice: printNotice, confirm: isConfirmed };

export let host = shell;

/** The prompt runs one verb at a time. */
export function withHost<R>(other: VerbHost, verb: () => Promise<R>): Promise<R> {
  host = other;
  return verb().finally(() => (host = shell));
}
