import { blocking } from './blocking.js';
import { bits, hyperLogLogs, sorting, subsequences } from './computed.js';
import { databases } from './databases.js';
import { dumps } from './dumps.js';
import { fieldTtls } from './field-ttls.js';
import type { Generator } from './generator.js';
import { geo } from './geo.js';
import { hashes } from './hashes.js';
import { lists } from './lists.js';
import { newer } from './newer.js';
import { newerStreams, newerStrings } from './redis-8.js';
import { sets } from './sets.js';
import { newerScores, sortedSets } from './sorted-sets.js';
import { newerConsumers, streams } from './streams.js';

/** The command families, by their names for `--family`. */
export const families: Readonly<Record<string, Generator>> = {
  bits,
  hyperloglog: hyperLogLogs,
  lcs: subsequences,
  sort: sorting,
  hashes,
  lists,
  sets,
  'sorted-sets': sortedSets,
  geo,
  streams,
  blocking,
  databases,
  dumps,
  newer,
  'newer-strings': newerStrings,
  'newer-streams': newerStreams,
  'newer-consumers': newerConsumers,
  'newer-scores': newerScores,
  'newer-fields': fieldTtls,
};
