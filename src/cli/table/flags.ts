/** The parsed flags of the commands in commands.ts. */
import type { VerbFlags } from '../verbs/flags.js';

type Switch = 'quick' | 'repair' | 'plain' | 'spreadsheet' | 'asStored' | 'replace' | 'ifAbsent' | 'dryRun' | 'yes';

export interface TableFlags extends VerbFlags, Readonly<Partial<Record<Switch, true>>> {
  readonly definition?: string;
  readonly types?: string;
  readonly encoding?: string;
  /** The unquoted cell that means null; false if none does. */
  readonly null?: string | false | undefined;
  readonly quotes?: boolean | undefined;
  readonly escapes?: boolean | undefined;
  readonly totals?: boolean | undefined;
  readonly rounded?: 'allow' | 'refuse' | undefined;
  readonly repeated?: 'first' | 'last';
  readonly by?: string;
  readonly limit?: number;
}
