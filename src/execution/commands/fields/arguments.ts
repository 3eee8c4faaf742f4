/** Parses the arguments of commands with `FIELDS numfields …`. Errors are thrown, and match those of Redis 8. */
import { type TimeUnit, timeUnits } from '../arguments.js';
import { integer } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { CodedFailure, Failure } from '../replies/reply.js';
import { wrongArgCount } from '../table/lookup.js';
import { maxFieldDateMs } from './deadlines.js';

type Args = readonly string[];

const badCount = new Failure('ERR Number of fields must be a positive integer');

/** Parses `FIELDS numfields field…` for a command that has no options, and returns the fields. */
export function countedFields(args: Args): Args {
  if (args[2]!.toUpperCase() !== 'FIELDS')
    throw new Failure('ERR Mandatory argument FIELDS is missing or not at the right position');
  if (integer(args[3]!, badCount, 1) !== args.length - 4)
    throw new Failure('ERR The `numfields` parameter must match the number of arguments');
  return args.slice(4);
}

/**
 * Parses a field's expiry argument into a deadline, or -1 if it is in the past. In a long request, the TTL counts from
 * when the request ran, because deadlines inside pages cannot be adjusted at commit time.
 */
export function parseFieldDeadline({ logTime, wallTime }: Keyspace, [name]: Args, arg: string, unit: TimeUnit): number {
  const time = integer(arg);
  if (time < 0) throw new CodedFailure('syntax', 'ERR invalid expire time, must be >= 0');
  const date = time * unit.ms + (unit.isDate ? 0 : wallTime);
  if (date > maxFieldDateMs)
    throw new CodedFailure('syntax', `ERR invalid expire time in '${name!.toLowerCase()}' command`);
  return date <= wallTime ? -1 : logTime + date - wallTime;
}

/** Describes the options that a command accepts. They may come before or after the field list. */
interface Grammar {
  readonly from: number;
  /** The number of arguments per field. */
  readonly width: number;
  readonly conditions: Args;
  /** The alternative to EX, PX, EXAT and PXAT. Undefined if the command takes no expiry options. */
  readonly noExpiryOption?: string;
  readonly badCount: Failure;
  readonly tooShort?: string;
  readonly secondCondition?: string;
}

const invalidCount = new Failure('ERR invalid number of fields');

export const grammars = {
  hexpire: {
    from: 3,
    width: 1,
    conditions: ['NX', 'XX', 'GT', 'LT'],
    badCount: new Failure('ERR Parameter `numFields` should be greater than 0'),
    tooShort: 'ERR FIELDS requires at least numfields and one field argument',
  },
  hgetex: { from: 2, width: 1, conditions: [], noExpiryOption: 'PERSIST', badCount: invalidCount },
  hsetex: {
    from: 2,
    width: 2,
    conditions: ['FNX', 'FXX'],
    noExpiryOption: 'KEEPTTL',
    badCount: invalidCount,
    secondCondition: 'ERR Only one of FXX or FNX arguments can be specified',
  },
} as const satisfies Record<string, Grammar>;

interface Options {
  /** The field names, or field-value pairs for HSETEX. */
  fieldArgs: Args;
  condition?: string;
  /** The parsed deadline, or 0 if the grammar's `noExpiryOption` (PERSIST or KEEPTTL) was given. */
  deadline?: number;
}

const maxShownBytes = 64 * 1024;

const isUnit = (option: string): option is keyof typeof timeUnits => Object.hasOwn(timeUnits, option);

export function optionsOf(keyspace: Keyspace, args: Args, grammar: Grammar): Options {
  const { noExpiryOption } = grammar;
  const options: Options = { fieldArgs: [] };
  let hasConflict = false;
  for (let i = grammar.from; i < args.length; i++) {
    const option = args[i]!.slice(0, 8).toUpperCase();
    if (option === 'FIELDS') {
      if (options.fieldArgs.length > 0) throw new Failure('ERR FIELDS keyword specified multiple times');
      options.fieldArgs = parseFieldArgs(args, i, grammar);
      i += 1 + options.fieldArgs.length;
    } else if (grammar.conditions.includes(option)) {
      // HEXPIRE allows a repeated condition, and reports conflicting ones only after all other errors.
      if (options.condition && grammar.secondCondition) throw new Failure(grammar.secondCondition);
      hasConflict ||= option !== (options.condition ?? option);
      options.condition = option;
    } else if (noExpiryOption && (option === noExpiryOption || isUnit(option))) {
      if (options.deadline !== undefined)
        throw new Failure(`ERR Only one of EX, PX, EXAT, PXAT or ${noExpiryOption} arguments can be specified`);
      if (isUnit(option) && ++i === args.length) throw new Failure('ERR missing expire time');
      options.deadline = isUnit(option) ? parseFieldDeadline(keyspace, args, args[i]!, timeUnits[option]) : 0;
    } else throw new Failure(`ERR unknown argument: ${args[i]!.slice(0, maxShownBytes).split('\0')[0]}`);
  }
  if (options.fieldArgs.length === 0) throw new Failure('ERR missing FIELDS argument');
  if (hasConflict) throw new Failure('ERR Multiple condition flags specified');
  return options;
}

function parseFieldArgs(args: Args, at: number, { width, badCount, tooShort }: Grammar): Args {
  if (at + 2 >= args.length && tooShort) throw new Failure(tooShort);
  if (at + 1 === args.length) throw wrongArgCount(args[0]!);
  const count = integer(args[at + 1]!, badCount, 1);
  if (count >= 2 ** 31) throw badCount;
  const end = at + 2 + count * width;
  if (end > args.length) throw new CodedFailure('syntax', 'ERR wrong number of arguments');
  return args.slice(at + 2, end);
}
