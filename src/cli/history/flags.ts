/** The parsed flags of the commands in commands.ts. */
import type { Moment } from '../../client/history/history.js';
import type { VerbFlags } from '../verbs/flags.js';

export interface HistoryFlags extends VerbFlags {
  readonly all?: true;
  readonly yes?: true;
  /** In ms; 0 means no age limit. */
  readonly keep?: number;
  readonly size?: number;
  readonly before?: Moment;
  readonly limit?: number;
  readonly ifUnchanged?: number;
}
