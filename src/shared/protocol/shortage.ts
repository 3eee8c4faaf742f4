/** Describes memory and disk shortages consistently for the log, `distributed status` and the web page. */
import { formatBytes } from '../base/sizes.js';

/** How close the data is to the memory limit. `full`: writes are refused. */
export type MemoryLevel = 'ok' | 'near' | 'full';

/** The share of the memory limit from which usage is `near`. It matches the `MemoryNearLimit` alert. */
export const nearShare = 0.85;
/** The share of the limit from which memory is `full`. It is below 1, because writes fail once a value does not fit. */
const fullShare = 0.99;
const maxValueBytes = 1024 ** 2;

/** A holder of less than this share of the limit gets no remedy, because it would free too little. */
const notableShare = 0.05;
const maxNamedHistories = 5;

/** The bytes that each kind of holder takes. Keys outside caches have the rest. */
export interface Holders {
  readonly kept: number;
  readonly windows: number;
  readonly caches: number;
}

export interface KeptHistory {
  /** Such as `"config/" in database 1`. */
  readonly name: string;
  readonly bytes: number;
  readonly maxBytes: number;
}

/** The part of STATUS that tells of shortages. */
export interface Resources {
  readonly id: number;
  readonly memory: {
    readonly logical: number;
    readonly limit: number;
    readonly resident?: number;
    readonly residentLimit?: number;
    readonly level: MemoryLevel;
    /** Absent while the level is `ok`. */
    readonly holders?: Holders | undefined;
  };
  /** Those that the user may see. */
  readonly keptHistories?: readonly KeptHistory[];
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

/** Names the largest histories, in parentheses. */
function namesOf(histories: readonly KeptHistory[], size: 'bytes' | 'maxBytes'): string {
  const names = histories.toSorted((a, b) => b[size] - a[size]).map((one) => `${one.name} ${formatBytes(one[size])}`);
  if (names.length > maxNamedHistories) names.splice(maxNamedHistories, names.length, '…');
  return names.length > 0 ? ` (${names.join(', ')})` : '';
}

type Memory = Omit<Resources['memory'], 'level'>;

/** What holds the memory, and how to free it. Caches and windows need no remedy, because they shrink by themselves. */
function holdersText({ logical, limit, holders }: Memory, histories: readonly KeptHistory[]): string {
  const { kept = 0, windows = 0, caches = 0 } = holders ?? {};
  const keys = Math.max(0, logical - kept - windows - caches);
  const largestFirst = (...parts: [bytes: number, text: string][]) => parts.sort((a, b) => b[0] - a[0]);
  const sizes = largestFirst(
    [keys, `keys outside caches take ${formatBytes(keys)}`],
    [kept, `kept histories take ${formatBytes(kept)}${namesOf(histories, 'bytes')}`],
    [windows, `windows take ${formatBytes(windows)}`],
    [caches, `caches take ${formatBytes(caches)}`],
  ).flatMap(([bytes, text]) => (bytes > 0 ? text : []));
  const remedies = largestFirst(
    // A kept history takes over the value of a deleted key.
    [keys, kept > 0 ? 'delete keys that have no kept history' : 'delete keys'],
    [kept, 'shrink a kept history (distributed history add PREFIX with --size SIZE or --window, or history trim)'],
  ).flatMap(([bytes, text], at) => (at === 0 || bytes >= notableShare * limit ? text : []));
  return `${keys < logical ? `${sizes.join(', ')}; ` : ''}${remedies.join(', or ')}`;
}

/** Warns if the sizes of the kept histories add up to more than half of the limit, which their defaults never do. */
export function keptSizesText(maxBytes: number, limit: number, histories: readonly KeptHistory[] = []) {
  if (limit === 0 || maxBytes <= limit / 2) return undefined;
  return (
    `kept histories may grow to ${formatBytes(maxBytes)}${namesOf(histories, 'maxBytes')}, which is ` +
    `${Math.round((100 * maxBytes) / limit)} % of the memory limit, and they do not shrink when memory is short; ` +
    'lower their sizes to half of the limit in all (distributed history add PREFIX with --size SIZE or --window), ' +
    'or raise the limit with: distributed cluster memory-limit SIZE'
  );
}

export function memoryText(level: 'near' | 'full', memory: Memory, histories: readonly KeptHistory[] = []): string {
  const holders = holdersText(memory, histories);
  const { logical, limit, resident = 0, residentLimit = 0 } = memory;
  if (residentLimit > 0 && resident * limit > logical * residentLimit) {
    const share = `they take ${Math.round((100 * resident) / residentLimit)} % of their ${formatBytes(residentLimit)}`;
    const what =
      level === 'full' ? `too many keys: ${share}, and new ones are refused` : `nearly too many keys: ${share}`;
    return `there are ${what}; ${holders}, because a higher memory limit does not help`;
  }
  const share = `the data takes ${Math.round((100 * logical) / limit)} % of ${formatBytes(limit)}`;
  const what =
    level === 'full'
      ? `the memory limit is reached: ${share}, and writes that do not fit are refused`
      : `the memory limit is near: ${share}, and writes will be refused at the limit`;
  return `${what}; ${holders}, or raise the limit with: distributed cluster memory-limit SIZE`;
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
    const histories = members.find(({ keptHistories }) => keptHistories)?.keptHistories;
    return [{ title, text: memoryText(level, memory, histories), refusesWrites: level === 'full' }];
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
