/** The commands on streams. */
import type { Family } from '../arguments.js';
import { adminCommands } from './admin.js';
import { deletingCommands } from './deleting.js';
import { entryCommands } from './entries.js';
import { pendingCommands } from './pending.js';
import { readingCommands } from './reading.js';

export const streamCommands: Family = {
  ...entryCommands,
  ...deletingCommands,
  ...readingCommands,
  ...pendingCommands,
  ...adminCommands,
};
