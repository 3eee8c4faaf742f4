/**
 * Finds the tables in a reply, for the terminal and for the console of the web page. The shape of the reply decides;
 * the command adds what the protocol leaves out, such as headings.
 *
 * Invariant: every text of a table is printable.
 */

import { printable } from '../../apps/terminal/report.js';
import { CommandSet } from '../../shared/protocol/command-sets/command-set.js';
import {
  blockingSortedSetPops,
  hashCommands,
  pairScans,
  sortedSetCommands,
  sortedSetPops,
} from '../../shared/protocol/command-sets/shell.js';
import { type Json, pairsOf } from './json.js';
import type { Cell } from './layout.js';
import { linesOf, quoted, quoteIfAmbiguous } from './words.js';

export interface Table {
  /** Empty if each row is a name and its value. */
  readonly headings: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
  readonly footer?: string;
  /** Lines of function source code, printed verbatim below the table. */
  readonly source?: readonly string[];
}

export type Fields = Map<string, Json>;

/** Column headings for list replies, matched by command name and number of columns. */
const headingsByCommand: readonly (readonly [CommandSet, readonly string[]])[] = [
  [sortedSetCommands, ['member', 'score']],
  [hashCommands, ['field', 'value']],
  [new CommandSet('xpending'), ['id', 'consumer', 'idle ms', 'deliveries']],
  [new CommandSet('xpending'), ['consumer', 'pending']],
  [blockingSortedSetPops, ['key', 'member', 'score']],
  [new CommandSet('changes'), ['change', 'key', 'value', 'revision']],
  [new CommandSet('range'), ['key']],
  [new CommandSet('range'), ['key', 'value']],
  [new CommandSet('range'), ['key', 'value', 'revision', 'ttl ms']],
  [new CommandSet('history'), ['key', 'value', 'revision']],
  [new CommandSet('entry'), ['value', 'revision', 'ttl ms']],
  [new CommandSet('metrics'), ['up to', 'count']],
];

export const isScalar = (json: Json): json is Exclude<Json, Json[] | Fields> =>
  !Array.isArray(json) && !(json instanceof Map);
const isRow = (json: Json): json is Json[] => Array.isArray(json) && json.every(isScalar);
export const isEmpty = (json: Json): boolean =>
  !isScalar(json) && (Array.isArray(json) ? json.length : json.size) === 0;
/** An entry of a stream: its id, then its fields and values. */
const isEntry = (json: Json | undefined): json is [string, Json[]] =>
  Array.isArray(json) && json.length === 2 && /^\d+-\d+$/.test(String(json[0])) && isRow(json[1]!);

export function cellOf(json: Json): Cell {
  if (!isScalar(json)) return { text: '(empty)', style: 'dim' };
  if (typeof json === 'string')
    return { text: quoteIfAmbiguous(json), isNumber: /^-?(?:\d+(?:\.\d+)?|inf)$/.test(json) };
  if (json.literal === 'null') return { text: '(nil)', style: 'dim', isNumber: true };
  return { text: json.literal, style: 'yellow', isNumber: /\d/.test(json.literal) };
}

/** Converts a whole reply to a table, if possible. `command` and `subcommand` are in upper case. */
export function tableOfReply(command: string, subcommand: string, json: Json): Table | undefined {
  if (typeof json === 'string') return command === 'CLIENT' && subcommand === 'LIST' ? clientsTable(json) : undefined;
  if (isScalar(json) || isEmpty(json)) return undefined;
  if (command === 'HISTORY') return historyTable(subcommand, json);
  if (json instanceof Map) {
    if (command === 'RANGE') return rangeTable(json);
    return command === 'HGETALL' ? tableOfList(command, [...json]) : undefined;
  }
  if (command === 'SLOWLOG' && subcommand === 'GET') return slowLog(json);
  if (command === 'LATENCY' && subcommand === 'LATEST') return latencyTable(json);
  if (command === 'FUNCTION' && subcommand === 'LIST') return functionsTable(json);
  if (pairScans.has(command) && isScan(json)) return withFooter(command, pairsOf(json[1]), cursorNote(json[0]));
  return tableOfList(command, sortedSetPops.has(command) && isRow(json) ? [json] : json);
}

/** Converts a list to a table. Returns undefined unless all items have the same columns. */
export const tableOfList = (command: string, items: readonly Json[]): Table | undefined =>
  streamEntries(command, items) ?? rowsOfLists(command, items) ?? rowsOfMaps(items);

/** Splits a map into a table of its scalar or empty fields, and a list of its nested fields. */
export function splitFields(fields: Fields): { plain: Table[]; nested: [string, Json][] } {
  const isPlain = ([, json]: [string, Json]): boolean => isScalar(json) || isEmpty(json);
  const rows = [...fields]
    .filter(isPlain)
    .map(([name, json]): Cell[] => [{ text: quoteIfAmbiguous(name), style: 'cyan' }, cellOf(json)]);
  return { plain: rows.length > 0 ? [{ headings: [], rows }] : [], nested: [...fields].filter((one) => !isPlain(one)) };
}

export const isScan = (json: Json): json is [string, Json[]] =>
  Array.isArray(json) && typeof json[0] === 'string' && Array.isArray(json[1]);

export const cursorNote = (cursor: string): string =>
  cursor === '0' ? 'cursor 0: the scan is complete' : `next cursor: ${printable(cursor)}`;

function withFooter(command: string, items: Json, footer: string): Table | undefined {
  const found = Array.isArray(items) ? rowsOfLists(command, items) : undefined;
  return found && { ...found, footer };
}

function rangeTable(fields: Fields): Table | undefined {
  const [keys, next] = [fields.get('keys'), fields.get('next')];
  const rows = Array.isArray(keys) ? keys.map((key) => [key]) : (fields.get('entries') ?? []);
  const nextKeyNote = typeof next === 'string' ? `; next: ${quoted(next)}` : '';
  return withFooter('RANGE', rows, `revision ${cellOf(fields.get('revision') ?? []).text}${nextKeyNote}`);
}

function streamEntries(command: string, items: readonly Json[]): Table | undefined {
  const entries = isEntry(items as Json[]) ? [items as Json[]] : items;
  if (!command.startsWith('X') || !entries.every(isEntry)) return undefined;
  const rows = entries.flatMap(([id, fields]) =>
    pairsOf(fields).map((pair, at): Cell[] => [{ text: at === 0 ? id : '', style: 'cyan' }, ...pair.map(cellOf)]),
  );
  return { headings: ['id', 'field', 'value'], rows };
}

function rowsOfLists(command: string, items: readonly Json[]): Table | undefined {
  if (!items.every(isRow)) return undefined;
  const [, headings] =
    headingsByCommand.find(
      ([commands, { length }]) => commands.has(command) && items.every((row) => row.length === length),
    ) ?? [];
  return headings && { headings, rows: items.map((row) => row.map(cellOf)) };
}

function rowsOfMaps(items: readonly Json[]): Table | undefined {
  if (!items.every((item): item is Fields => item instanceof Map && item.size > 0)) return undefined;
  const names = [...items[0]!.keys()];
  const hasSameColumns = (item: Fields) =>
    item.size === names.length && names.every((name) => isScalar(item.get(name) ?? []));
  if (!items.every(hasSameColumns)) return undefined;
  return {
    headings: names.map(quoteIfAmbiguous),
    rows: items.map((item) => names.map((name) => cellOf(item.get(name)!))),
  };
}

const listOf = (json: Json | undefined): Json[] => (Array.isArray(json) ? json : []);
const fieldOf = (json: Json, name: string): Json | undefined => (json instanceof Map ? json.get(name) : undefined);
const numberOf = (json: Json): number => Number(cellOf(json).text);
/** A missing name or description leaves its cell blank. */
const optionalCell = (json: Json | undefined): Cell => (json && typeof json === 'string' ? cellOf(json) : { text: '' });

/** Formats a timestamp, omitting the date if it is today. */
function timeOf(unixSeconds: Json, length = 19): Cell {
  const time = new Date(Math.round(1_000 * numberOf(unixSeconds))).toJSON()?.slice(0, length) ?? '';
  return { text: time.replace(new Date().toJSON().slice(0, 11), '').replace('T', ' ') };
}

/** A date of HISTORY is in Unix ms, and a list stands for contents that are not kept. */
function historyField(name: string, json: Json): [name: string, json: Json] {
  if (Array.isArray(json) && name !== 'except')
    return [name, `${json}` === 'erased' ? '(erased)' : `(${json}, not kept)`];
  if (name !== 'date' && name !== 'oldestDate') return [name, json];
  const ms = numberOf(json);
  return [
    name === 'date' ? 'time UTC' : 'oldest UTC',
    // Without its milliseconds, the date of a version would select the state before it.
    Number.isNaN(ms) ? json : timeOf({ literal: `${ms / 1_000}` }, name === 'date' ? 23 : 19).text,
  ];
}

/** Tabulates the list in a reply of HISTORY. The other fields, such as the cursor, go into the footer. */
function historyTable(subcommand: string, reply: Json[] | Fields): Table | undefined {
  const fields = reply instanceof Map ? [...reply] : [];
  const items = (Array.isArray(reply) ? reply : listOf(fields.find(([, json]) => !isScalar(json))?.[1])).map((item) => {
    if (!(item instanceof Map)) return listOf(item).map((json) => historyField('', json)[1]);
    const columns = [...item].filter(([name]) => name !== 'key' || subcommand !== 'KEY');
    return new Map(columns.map(([name, json]) => historyField(name, json)));
  });
  const found = tableOfList('HISTORY', items);
  const notes = fields
    .filter(([, json]) => isScalar(json))
    .map(([name, json]) => `${printable(name)}: ${cellOf(json).text}`);
  return found && { ...found, footer: notes.join('; ') || undefined };
}

/** Slow log commands are truncated to this many characters, since their arguments may take 4 KiB. */
const maxCommandLength = 110;

function slowLog(entries: readonly Json[]): Table | undefined {
  if (!entries.every((entry) => listOf(entry).length === 6)) return undefined;
  let footer: string | undefined;
  const rows = entries.map(listOf).map(([id, seconds, micros, args, address, name]): Cell[] => {
    const commandArgs = listOf(args).map((arg) =>
      typeof arg === 'string' && /\s/.test(arg) ? quoted(arg) : cellOf(arg).text,
    );
    const command = [...commandArgs.join(' ')];
    if (command.length > maxCommandLength) {
      command.splice(maxCommandLength, command.length, '…');
      footer = 'the raw reply (cli --raw) has more arguments';
    }
    const ms = cellOf({ literal: (numberOf(micros!) / 1_000).toFixed(2) });
    const client = `${optionalCell(address).text} ${optionalCell(name).text}`.trim();
    return [cellOf(id!), timeOf(seconds!), ms, { text: client }, { text: command.join('') }];
  });
  return { headings: ['id', 'time UTC', 'ms', 'client', 'command'], rows, footer };
}

function latencyTable(events: readonly Json[]): Table | undefined {
  if (!events.every((event) => listOf(event).length === 4)) return undefined;
  const rows = events.map((event) => listOf(event).map((json, at) => (at === 1 ? timeOf(json) : cellOf(json))));
  return { headings: ['event', 'time UTC', 'latest ms', 'max ms'], rows };
}

/** Tabulates CLIENT LIST, keeping only as many of the 30 fields as fit 80 columns. */
function clientsTable(report: string): Table {
  const headings = ['id', 'addr', 'name', 'user', 'db', 'age', 'idle', 'flags', 'cmd'];
  const patterns = headings.map((name) => new RegExp(`(?:^| )${name}=([^ ]*)`));
  const lines = report.split('\n').filter(Boolean);
  const rows = lines.map((line) => patterns.map((pattern) => optionalCell(pattern.exec(line)?.[1])));
  return { headings, rows, footer: rows.length > 0 ? 'the raw reply (cli --raw) has more fields' : undefined };
}

function functionsTable(libraries: readonly Json[]): Table {
  const rows = libraries.flatMap((library) =>
    listOf(fieldOf(library, 'functions')).map((one) => {
      const flags = listOf(fieldOf(one, 'flags')).join(' ');
      return [fieldOf(library, 'library_name'), fieldOf(one, 'name'), flags, fieldOf(one, 'description')].map(
        optionalCell,
      );
    }),
  );
  const codes = libraries.map((library) => fieldOf(library, 'library_code'));
  const source = codes.flatMap((code) => (typeof code === 'string' ? ['', ...linesOf(code)] : []));
  return { headings: ['library', 'function', 'flags', 'description'], rows, source };
}
