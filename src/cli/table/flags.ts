/** The parsed flags of the commands in commands.ts. */
import type { VerbFlags } from '../verbs/flags.js';

type Switch =
  | 'quick'
  | 'repair'
  | 'csv'
  | 'plain'
  | 'spreadsheet'
  | 'asStored'
  | 'replace'
  | 'ifAbsent'
  | 'dryRun'
  | 'yes';

export interface TableFlags extends VerbFlags, Readonly<Partial<Record<Switch, true>>> {
  readonly definition?: string;
  readonly types?: string;
  readonly encoding?: string;
  readonly null?: string;
  readonly quotes?: boolean;
  readonly rounded?: 'allow' | 'refuse';
  readonly by?: string;
}
