/** Turns the keys and commands of the source into commands for the cluster, with shifted dates (position.ts). */
import { Encoding, Opcode } from '../../../execution/commands/rdb/format.js';
import { aggregatingStores } from '../../../shared/protocol/command-sets/import.js';
import { commandsOf } from '../collections.js';
import { displayKey } from '../import-stats.js';
import { type DateSpan, MAX_TTL_MS, shifted } from '../position.js';
import { rdbKeys } from '../rdb.js';
import { type Args, type Item, type Part, reasons, type Skip } from '../source.js';
import { StreamIds } from '../stream-ids.js';
import { FatalError, Unrecoverable } from './errors.js';

/** Facts that `--finish` needs, stored in the position. */
export interface Notes {
  /** The range of shifted dates written. Absent if version 0.7, which did not record it, started the import. */
  dates?: DateSpan;
  /**
   * The range of shifted dates whose TTLs were capped. It is separate from `dates`, because it lies decades later, and
   * applications may set expiry dates between the two ranges.
   */
  cutDates?: DateSpan;
  hasFieldDates?: boolean;
  cutLifetimes?: number;
  droppedPending?: number;
}

/** Converts each expiry option's argument to a Unix time in ms. */
const expiryConverters = new Map<string, (time: number) => number>([
  ['PXAT', (ms) => ms],
  ['EXAT', (seconds) => seconds * 1_000],
  ['PX', (ms) => Date.now() + ms],
  ['EX', (seconds) => Date.now() + seconds * 1_000],
]);

/** The RDB encodings of hashes with field TTLs. 25 is the listpack form. */
const expiringHashes: readonly number[] = [Encoding.valkeyExpiringHash, Encoding.expiringHash, 25];

export const pendingRemedy = 'acknowledge such ids in Redis, or accept their loss with --drop-deleted-pending';

export class Rewriter {
  notes: Notes = {};
  readonly #dropsPending: boolean;
  #streamIds = new StreamIds();

  constructor(dropsPending: boolean) {
    this.#dropsPending = dropsPending;
  }

  /**
   * The commands that write an item or part, replacing the key's old value. `mayChange` means that a stream is still
   * being written, so a pending id may refer to an entry added after the entries were read.
   */
  item(item: Item | Part | Skip, mayChange = false): Args[] {
    const { key } = item;
    if ('skipped' in item) {
      const absentReasons: readonly string[] = [reasons.gone, reasons.empty, ...(mayChange ? [reasons.replaced] : [])];
      if (absentReasons.includes(item.skipped)) return [['DEL', key]];
      throw new Unrecoverable(
        `cannot copy ${displayKey(key)}, a key ${item.skipped}; move it to another server, or delete it`,
      );
    }
    const date = item.expiresMs === undefined || ('rows' in item && !item.isLast) ? '' : this.#shift(item.expiresMs);
    if ('value' in item) return [date ? ['SET', key, item.value, 'PXAT', date] : ['SET', key, item.value]];
    if (item.type === 'stream' && !mayChange) this.#checkPending(item);
    const commands = commandsOf(item, (dateMs) => ['PXAT', this.#shiftField(dateMs)]);
    return [...(item.isFirst ? [['DEL', key]] : []), ...commands, ...(date ? [['PEXPIREAT', key, date]] : [])];
  }

  /** Rewrites commands from the replication stream. Their names must be in upper case. */
  async commands(commands: readonly Args[]): Promise<Args[]> {
    const rewrittenCommands: Args[] = [];
    for (const args of commands)
      if (args[0]!.startsWith('RESTORE')) for (const one of await this.#restore(args)) rewrittenCommands.push(one);
      else if (args[0] === 'XADD' || args[0] === 'XTRIM') rewrittenCommands.push(...plainStreamWrite(args));
      else if (!idempotencyCommands.has(args[0]!)) rewrittenCommands.push(this.#command(args));
    return rewrittenCommands;
  }

  /**
   * Shifts a command's expiry dates. Drops the conditions of SET, MSETEX and PEXPIREAT: they held in Redis, but could
   * fail here because dates drift.
   */
  #command(args: Args): Args {
    switch (args[0]) {
      case 'SET':
        return this.#withOnlyExpiry(args, 3);
      case 'MSETEX':
        return this.#withOnlyExpiry(args, 2 + 2 * Number(args[1]));
      case 'PEXPIREAT':
        return ['PEXPIREAT', args[1]!, this.#shift(Number(args[2]))];
      case 'HPEXPIREAT':
        // Keep the condition, because Valkey also replicates the fields for which the condition failed.
        return args.with(2, this.#shiftField(Number(args[2])));
      case 'HSETEX':
        return this.#hsetex(args);
      default:
        checkOptions(args);
        return args;
    }
  }

  #withOnlyExpiry(args: Args, optionsAt: number): Args {
    const rewrittenArgs = args.slice(0, optionsAt);
    for (let at = optionsAt; at < args.length; at++) {
      const option = args[at]!.toUpperCase();
      const dateOf = expiryConverters.get(option);
      if (dateOf) rewrittenArgs.push('PXAT', this.#shift(dateOf(Number(args[++at]))));
      else if (/^IFD?(EQ|NE)$/.test(option)) at++;
      else if (!/^(NX|XX|GET)$/.test(option)) rewrittenArgs.push(option);
    }
    return rewrittenArgs;
  }

  /** Shifts the expiry option of HSETEX, which Redis 8 accepts before or after the fields. */
  #hsetex(args: Args): Args {
    for (let at = 2; at < args.length; at++) {
      const option = args[at]!.toUpperCase();
      const dateOf = expiryConverters.get(option);
      if (dateOf) return args.toSpliced(at, 2, 'PXAT', this.#shiftField(dateOf(Number(args[at + 1]))));
      if (option === 'FIELDS') at += 1 + 2 * Number(args[at + 1]);
    }
    return args;
  }

  /** Rewrites RESTORE, whose TTL Redis has made absolute. A payload with field TTLs is parsed as a one-key RDB. */
  async #restore([, key = '', time, payload = '']: Args): Promise<Args[]> {
    const expiresMs = Number(time) || undefined;
    if (!expiringHashes.includes(payload.charCodeAt(0)))
      return [['RESTORE', key, expiresMs ? this.#shift(expiresMs) : '0', payload, 'REPLACE', 'ABSTTL']];
    const header = `REDIS${`${payload.charCodeAt(payload.length - 10)}`.padStart(4, '0')}`;
    // Wrap the payload in an RDB file with an empty key, and a zero checksum, which disables verification.
    const file = `${header}${payload[0]}\0${payload.slice(1, -10)}${String.fromCharCode(Opcode.end)}${'\0'.repeat(8)}`;
    async function* bytes() {
      yield Buffer.from(file, 'latin1');
    }
    const commands: Args[][] = [];
    for await (const piece of rdbKeys(`RESTORE ${displayKey(key)}`, bytes(), { keepsExpired: true }))
      for (const part of piece) commands.push(this.item({ ...part, key, expiresMs }));
    return commands.flat();
  }

  #checkPending({ key, section, rows, isFirst }: Part): void {
    if (isFirst) this.#streamIds = new StreamIds();
    if (section === 'value') this.#streamIds.add(rows);
    const lostPendingRows = section === 'pending' ? rows.filter(([, , id]) => !this.#streamIds.has(id!)) : [];
    if (lostPendingRows.length === 0) return;
    this.notes.droppedPending = (this.notes.droppedPending ?? 0) + lostPendingRows.length;
    if (this.#dropsPending) return;
    throw new FatalError(
      `cannot copy ${displayKey(key)}: the id ${lostPendingRows[0]![2]} is pending, but its entry was deleted; ${pendingRemedy}`,
    );
  }

  /**
   * Shifts an expiry date (see ../position.ts). Old dates are clamped to yesterday, which has the same effect and still
   * looks shifted.
   */
  #shift(dateMs: number): string {
    const nowMs = Date.now();
    const isTtlCapped = dateMs > nowMs + MAX_TTL_MS;
    if (isTtlCapped) this.notes.cutLifetimes = (this.notes.cutLifetimes ?? 0) + 1;
    const date = shifted(Math.max(dateMs, nowMs - 86_400_000), nowMs);
    const spanField = isTtlCapped ? 'cutDates' : 'dates';
    const [earliest = date, latest = date] = this.notes[spanField] ?? [];
    if (this.notes.dates) this.notes[spanField] = [Math.min(earliest, date), Math.max(latest, date)];
    return `${date}`;
  }

  #shiftField(dateMs: number): string {
    this.notes.hasFieldDates = true;
    return this.#shift(dateMs);
  }
}

/** Skipped commands. They only maintain Redis' XADD deduplication, which has already dropped the duplicates. */
const idempotencyCommands = new Set(['XCFGSET', 'XIDMPRECORD']);

/** The error for an unsupported option. It suggests --scan, which copies results instead of commands. */
const cannotFollow = ([command, key = '']: Args, option: string): Unrecoverable =>
  new Unrecoverable(
    `cannot copy ${command} ${displayKey(key)}: Distributed does not have its option ${option}; ` +
      'stop using that, or add --scan to the next copy',
  );

/**
 * Strips the options of XADD and XTRIM that have no effect here. Redis replicates a trim as exact but keeps its LIMIT,
 * which the cluster would refuse. KEEPREF is the default, and ACKED and DELREF matter only with a trim.
 */
function plainStreamWrite(args: Args): Args[] {
  const rewrittenArgs = args.slice(0, 2);
  let [at, hasTrim, isIdempotent] = [2, false, false];
  let policy: string | undefined;
  for (; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === 'LIMIT') at++;
    else if (option === 'IDMP' || option === 'IDMPAUTO') [at, isIdempotent] = [at + (option === 'IDMP' ? 2 : 1), true];
    else if (option === 'MAXLEN' || option === 'MINID') {
      rewrittenArgs.push(option, args[/^[=~]$/.test(args[++at]!) ? ++at : at]!);
      hasTrim = true;
    } else if (option === 'NOMKSTREAM') rewrittenArgs.push(option);
    else if (option === 'ACKED' || option === 'DELREF') policy = option;
    else if (option !== 'KEEPREF') break;
  }
  // Redis also replicates a duplicate XADD, which changed nothing. Only a duplicate has `*` as its id.
  if (isIdempotent && args[at] === '*') return [];
  if (policy && hasTrim) throw cannotFollow(args, policy);
  // Report an unknown option from a newer Redis here. Otherwise the cluster would report it as an invalid id.
  if (/^[a-z]/i.test(args[at] ?? '')) throw cannotFollow(args, displayKey(args[at]!));
  return [rewrittenArgs.concat(args.slice(at))];
}

/** Throws for an option of Redis 8 or Valkey 9 that the cluster would refuse as a mere syntax error. */
function checkOptions(args: Args): void {
  const options = (from: number): string => ` ${args.slice(from).join(' ').toUpperCase()} `;
  if (aggregatingStores.has(args[0]!) && options(3 + Number(args[2])).includes(' AGGREGATE COUNT '))
    throw cannotFollow(args, 'AGGREGATE COUNT');
  if (args[0] === 'GEOSEARCHSTORE' && /(?<! FROMMEMBER) BYPOLYGON /.test(options(3)))
    throw cannotFollow(args, 'BYPOLYGON');
}
