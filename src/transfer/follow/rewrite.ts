/** Turns the keys and commands of the source into commands for the cluster, with shifted dates (position.ts). */
import { Encoding, Opcode } from '../../commands/rdb/format.js';
import { commandsOf } from '../collections.js';
import { type DateSpan, MAX_LIFETIME_MS, shifted } from '../position.js';
import { rdbKeys } from '../rdb.js';
import { type Item, type Part, reasons, type Skip, type Words } from '../source.js';
import { StreamIds } from '../stream-ids.js';
import { shown } from '../tally.js';
import { Stop, Unrecoverable } from './errors.js';

/** What `--finish` must know. The position keeps it. */
export interface Notes {
  /** Absent if 0.7 has begun the import, and has written dates without noting them. */
  dates?: DateSpan;
  hasFieldDates?: boolean;
  cutLifetimes?: number;
  droppedPending?: number;
}

/** The options whose argument is a time, and how it gives a date. */
const dates = new Map<string, (time: number) => number>([
  ['PXAT', (ms) => ms],
  ['EXAT', (seconds) => seconds * 1_000],
  ['PX', (ms) => Date.now() + ms],
  ['EX', (seconds) => Date.now() + seconds * 1_000],
]);

/** The encodings of hashes whose fields have dates; 25 is the packed one. */
const expiringHashes: readonly number[] = [Encoding.valkeyExpiringHash, Encoding.expiringHash, 25];

export class Rewriter {
  notes: Notes = {};
  readonly #dropsPending: boolean;
  #streamIds = new StreamIds();

  constructor(dropsPending: boolean) {
    this.#dropsPending = dropsPending;
  }

  /**
   * The commands that write an item or a part to a key that held anything before. `mayChange`: its stream is still
   * written to, so that an entry may be pending which was added after the entries were read.
   */
  item(item: Item | Part | Skip, mayChange = false): Words[] {
    const { key } = item;
    if ('skipped' in item) {
      const absent: readonly string[] = [reasons.gone, reasons.empty, ...(mayChange ? [reasons.replaced] : [])];
      if (absent.includes(item.skipped)) return [['DEL', key]];
      throw new Unrecoverable(
        `cannot copy ${shown(key)}, a key ${item.skipped}; move it to another server, or delete it`,
      );
    }
    const date = item.expiresMs === undefined || ('rows' in item && !item.isLast) ? '' : this.#shift(item.expiresMs);
    if ('value' in item) return [date ? ['SET', key, item.value, 'PXAT', date] : ['SET', key, item.value]];
    if (item.type === 'stream' && !mayChange) this.#checkPending(item);
    const commands = commandsOf(item, (dateMs) => ['PXAT', this.#shiftField(dateMs)]);
    return [...(item.isFirst ? [['DEL', key]] : []), ...commands, ...(date ? [['PEXPIREAT', key, date]] : [])];
  }

  /** For commands of the replication stream, whose names are in upper case. */
  async commands(commands: readonly Words[]): Promise<Words[]> {
    const rewritten: Words[] = [];
    for (const args of commands)
      if (args[0]!.startsWith('RESTORE')) for (const one of await this.#restore(args)) rewritten.push(one);
      else rewritten.push(this.#command(args));
    return rewritten;
  }

  /** Redis replicates SET, MSETEX and PEXPIREAT only if their condition held. Here, dates may have drifted since. */
  #command(args: Words): Words {
    switch (args[0]) {
      case 'SET':
        return this.#withOnlyExpiry(args, 3);
      case 'MSETEX':
        return this.#withOnlyExpiry(args, 2 + 2 * Number(args[1]));
      case 'PEXPIREAT':
        return ['PEXPIREAT', args[1]!, this.#shift(Number(args[2]))];
      case 'HPEXPIREAT':
        // Its condition stays, because Valkey also names the fields for which it did not hold.
        return args.with(2, this.#shiftField(Number(args[2])));
      case 'HSETEX':
        return this.#hsetex(args);
      case 'XADD':
      case 'XTRIM':
        return withPlainTrim(args);
      default:
        return args;
    }
  }

  #withOnlyExpiry(args: Words, optionsAt: number): Words {
    const kept = args.slice(0, optionsAt);
    for (let at = optionsAt; at < args.length; at++) {
      const option = args[at]!.toUpperCase();
      const dateOf = dates.get(option);
      if (dateOf) kept.push('PXAT', this.#shift(dateOf(Number(args[++at]))));
      else if (/^IFD?(EQ|NE)$/.test(option)) at++;
      else if (!/^(NX|XX|GET)$/.test(option)) kept.push(option);
    }
    return kept;
  }

  /** Redis 8 takes the options before or after the fields. */
  #hsetex(args: Words): Words {
    for (let at = 2; at < args.length; at++) {
      const option = args[at]!.toUpperCase();
      const dateOf = dates.get(option);
      if (dateOf) return args.toSpliced(at, 2, 'PXAT', this.#shiftField(dateOf(Number(args[at + 1]))));
      if (option === 'FIELDS') at += 1 + 2 * Number(args[at + 1]);
    }
    return args;
  }

  /** Redis has made the time a date. A payload with dates of its own is read as an RDB file of one key. */
  async #restore([, key = '', time, payload = '']: Words): Promise<Words[]> {
    const expiresMs = Number(time) || undefined;
    if (!expiringHashes.includes(payload.charCodeAt(0)))
      return [['RESTORE', key, expiresMs ? this.#shift(expiresMs) : '0', payload, 'REPLACE', 'ABSTTL']];
    const header = `REDIS${`${payload.charCodeAt(payload.length - 10)}`.padStart(4, '0')}`;
    // The record has an empty key, and a checksum of zeros is not checked.
    const file = `${header}${payload[0]}\0${payload.slice(1, -10)}${String.fromCharCode(Opcode.end)}${'\0'.repeat(8)}`;
    async function* bytes() {
      yield Buffer.from(file, 'latin1');
    }
    const commands: Words[][] = [];
    for await (const piece of rdbKeys(`RESTORE ${shown(key)}`, bytes(), { keepsExpired: true }))
      for (const part of piece) commands.push(this.item({ ...part, key, expiresMs }));
    return commands.flat();
  }

  #checkPending({ key, section, rows, isFirst }: Part): void {
    if (isFirst) this.#streamIds = new StreamIds();
    if (section === 'value') this.#streamIds.add(rows);
    const lost = section === 'pending' ? rows.filter(([, , id]) => !this.#streamIds.has(id!)) : [];
    if (lost.length === 0) return;
    this.notes.droppedPending = (this.notes.droppedPending ?? 0) + lost.length;
    if (this.#dropsPending) return;
    const remedy = 'acknowledge such ids in Redis, or accept their loss with --drop-deleted-pending';
    throw new Stop(`cannot copy ${shown(key)}: the id ${lost[0]![2]} is pending, but its entry was deleted; ${remedy}`);
  }

  /** A date long ago would not look shifted, and yesterday has the same effect. */
  #shift(dateMs: number): string {
    const nowMs = Date.now();
    if (dateMs > nowMs + MAX_LIFETIME_MS) this.notes.cutLifetimes = (this.notes.cutLifetimes ?? 0) + 1;
    const date = shifted(Math.max(dateMs, nowMs - 86_400_000), nowMs);
    const { dates: span } = this.notes;
    if (span) this.notes.dates = [Math.min(span[0] ?? date, date), Math.max(span[1] ?? date, date)];
    return `${date}`;
  }

  #shiftField(dateMs: number): string {
    this.notes.hasFieldDates = true;
    return this.#shift(dateMs);
  }
}

/** Redis makes a trim exact, and leaves its LIMIT, which then has no meaning and is refused. KEEPREF is the default. */
function withPlainTrim(args: Words): Words {
  const kept = args.slice(0, 2);
  let at = 2;
  for (; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === 'LIMIT') at++;
    else if (option === 'MAXLEN' || option === 'MINID') kept.push(option, args[args[++at] === '=' ? ++at : at]!);
    else if (option === 'NOMKSTREAM') kept.push(option);
    else if (option !== 'KEEPREF') break;
  }
  return kept.concat(args.slice(at));
}
