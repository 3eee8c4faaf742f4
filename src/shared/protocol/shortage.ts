/** Describes memory and disk shortages consistently for the log, `distributed status` and the web page. */
import { formatBytes } from '../base/sizes.js';

/** How close the data is to the memory limit. `full`: writes are refused. */
export type MemoryLevel = 'ok' | 'near' | 'full';

/** The share of the memory limit from which usage is `near`. It matches the `MemoryNearLimit` alert. */
export const nearShare = 0.85;
/** The share of the limit from which memory is `full`. It is below 1, because writes fail once a value does not fit. */
const fullShare = 0.99;
const maxValueBytes = 1024 ** 2;

/** The part of STATUS that tells of shortages. */
export interface Resources {
  readonly id: number;
  readonly memory: {
    readonly logical: number;
    readonly limit: number;
    readonly resident?: number;
    readonly residentLimit?: number;
    readonly level: MemoryLevel;
  };
  readonly disk: { readonly full: boolean; readonly majorityFull: boolean };
}

export interface Shortage {
  /** A headline of two or three words. */
  readonly title: string;
  /** The cause and the remedy, beginning in lower case. */
  readonly text: string;
  readonly refusesWrites: boolean;
}

/** Derives the level from sizes alone, without knowing whether writes were refused. A limit of 0 means no limit. */
export function memoryLevelOf(logical: number, limit: number): MemoryLevel {
  if (limit === 0 || logical < nearShare * limit) return 'ok';
  return logical >= fullShare * limit && limit - logical < maxValueBytes ? 'full' : 'near';
}

export function memoryText(level: 'near' | 'full', memory: Omit<Resources['memory'], 'level'>): string {
  const { logical, limit, resident = 0, residentLimit = 0 } = memory;
  if (residentLimit > 0 && resident * limit > logical * residentLimit) {
    const share = `they take ${Math.round((100 * resident) / residentLimit)} % of their ${formatBytes(residentLimit)}`;
    const what =
      level === 'full' ? `too many keys: ${share}, and new ones are refused` : `nearly too many keys: ${share}`;
    return `there are ${what}; delete keys, because a higher memory limit does not help`;
  }
  const share = `the data takes ${Math.round((100 * logical) / limit)} % of ${formatBytes(limit)}`;
  const what =
    level === 'full'
      ? `the memory limit is reached: ${share}, and writes that do not fit are refused`
      : `the memory limit is near: ${share}, and writes will be refused at the limit`;
  return `${what}; delete keys, or raise it with: distributed cluster memory-limit SIZE`;
}

export const diskRemedy = 'free some space on the disk or enlarge it, or delete keys';

/** Lists the shortages that these members report, starting with the shortages that block writes. */
export function shortagesOf(members: readonly Resources[]): Shortage[] {
  const all = [...memoryShortage(members), ...diskShortage(members)];
  return all.sort((a, b) => Number(b.refusesWrites) - Number(a.refusesWrites));
}

/** The memory limit is cluster-wide, so one member's report is enough. */
function memoryShortage(members: readonly Resources[]): Shortage[] {
  for (const level of ['full', 'near'] as const) {
    const { memory } = members.find((member) => member.memory.level === level) ?? {};
    if (!memory) continue;
    const title = level === 'full' ? 'Memory full' : 'Memory low';
    return [{ title, text: memoryText(level, memory), refusesWrites: level === 'full' }];
  }
  return [];
}

function diskShortage(members: readonly Resources[]): Shortage[] {
  const full = members.filter(({ disk }) => disk.full).map(({ id }) => id);
  const refusesWrites = members.some(({ disk }) => disk.majorityFull);
  if (full.length === 0 && !refusesWrites) return [];
  const whose = full.length === 0 ? 'a majority' : `nodes ${full.join(', ')}`;
  const which = full.length === 1 ? `the disk of node ${full[0]} is` : `the disks of ${whose} are`;
  const effect = refusesWrites ? 'writes that do not fit are refused' : 'the other members still accept writes';
  return [{ title: 'Disk full', text: `${which} full, and ${effect}; ${diskRemedy}`, refusesWrites }];
}
