/**
 * Lays out a reply for a terminal. The shape of the reply decides: a list becomes numbered lines, a map a line for each
 * field, and a list of like rows a table. The command only adds what the protocol leaves out, such as headings.
 *
 * Invariant: every text from a node passes `printable`.
 */
import { indentJson, type Json, pairsOf, parseJson } from '../display/json.js';
import { type Cell, hanging, narrowed, record, table, type View, wrap } from '../display/layout.js';
import { bare, linesOf, quoted } from '../display/words.js';
import { printable } from '../report.js';

type Fields = Map<string, Json>;

/** The headings of a list of rows, by the command that replies with it. */
const headingsByCommand: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^B?Z/, ['member', 'score']],
  [/^H/, ['field', 'value']],
  [/^XPENDING$/, ['id', 'consumer', 'idle ms', 'deliveries']],
  [/^XPENDING$/, ['consumer', 'pending']],
  [/^BZPOPM/, ['key', 'member', 'score']],
  [/^CHANGES$/, ['change', 'key', 'value', 'revision']],
  [/^RANGE$/, ['key']],
  [/^RANGE$/, ['key', 'value']],
  [/^RANGE$/, ['key', 'value', 'revision', 'ttl ms']],
  [/^ENTRY$/, ['value', 'revision', 'ttl ms']],
  [/^METRICS$/, ['up to', 'count']],
];

/** Their strings are reports of several lines. */
const reports = /^(?:INFO|CLIENT|CLUSTER|MEMORY)$/;

const isScalar = (json: Json): json is Exclude<Json, Json[] | Fields> => !Array.isArray(json) && !(json instanceof Map);
const isRow = (json: Json): json is Json[] => Array.isArray(json) && json.every(isScalar);
const isEmpty = (json: Json): boolean => !isScalar(json) && (Array.isArray(json) ? json.length : json.size) === 0;
/** An entry of a stream: its id, then its fields and values. */
const isEntry = (json: Json | undefined): json is [string, Json[]] =>
  Array.isArray(json) && json.length === 2 && /^\d+-\d+$/.test(String(json[0])) && isRow(json[1]!);

/** `command`: its name, in upper case. */
export function replyLines(command: string, reply: string, view: View): string[] {
  const json = /^["[{]/.test(reply) ? parseJson(reply) : undefined;
  if (json !== undefined) return new Layout(command).top(json, view);
  const style = reply.startsWith('ERR ') ? 'red' : reply.startsWith('UNKNOWN ') ? 'yellow' : undefined;
  if (style) return wrap(printable(reply), view.width).map((line) => view.paint(style, line));
  const integer = /^\(integer\) (-?\d+)$/.exec(reply)?.[1];
  if (integer) return [`${view.paint('dim', '(integer)')} ${view.paint('yellow', integer)}`];
  return [reply === '(nil)' ? view.paint('dim', reply) : printable(reply)];
}

function cellOf(json: Json): Cell {
  if (!isScalar(json)) return { text: '(empty)', style: 'dim' };
  if (typeof json === 'string') return { text: bare(json), isNumber: /^-?(?:\d+(?:\.\d+)?|inf)$/.test(json) };
  if (json.literal === 'null') return { text: '(nil)', style: 'dim', isNumber: true };
  return { text: json.literal, style: 'yellow', isNumber: /\d/.test(json.literal) };
}

class Layout {
  readonly #command: string;

  constructor(command: string) {
    this.#command = command;
  }

  /** The shapes that only a whole reply has. */
  top(json: Json, view: View): string[] {
    const command = this.#command;
    if (typeof json === 'string' && reports.test(command) && json.includes('\n')) return linesOf(json);
    if (json instanceof Map && command === 'RANGE') return this.#page(json, view);
    if (isScalar(json) || isEmpty(json)) return this.#lines(json, view);
    if (json instanceof Map) return this.#lines(command === 'HGETALL' ? [...json] : json, view);
    if (/^B?ZPOPM/.test(command) && isRow(json)) return this.#lines([json], view);
    const [cursor, items] = json;
    if (!/^[HSZ]?SCAN$/.test(command) || typeof cursor !== 'string' || !Array.isArray(items))
      return this.#lines(json, view);
    const footer = cursor === '0' ? 'cursor 0: the scan is complete' : `next cursor: ${printable(cursor)}`;
    return [...this.#lines(/^[HZ]/.test(command) ? pairsOf(items) : items, view), view.paint('dim', footer)];
  }

  #page(page: Fields, view: View): string[] {
    const keys = page.get('keys');
    const rows = Array.isArray(keys) ? keys.map((key) => [key]) : (page.get('entries') ?? []);
    const next = page.get('next');
    const more = typeof next === 'string' ? `; next: ${quoted(next)}` : '';
    const footer = wrap(`revision ${cellOf(page.get('revision') ?? []).text}${more}`, view.width);
    return [...this.#lines(rows, view), ...footer.map((line) => view.paint('dim', line))];
  }

  /** A string is never broken into lines, so that the user can copy it. */
  #lines(json: Json, view: View): string[] {
    if (typeof json === 'string') return indentJson(json, view.paint) ?? [view.paint('green', quoted(json))];
    if (isScalar(json) || isEmpty(json)) {
      const { text, style } = cellOf(json);
      return [view.paint(style!, text)];
    }
    return json instanceof Map ? this.#fields(json, view) : (this.#table(json, view) ?? this.#numbered(json, view));
  }

  #numbered(items: readonly Json[], view: View): string[] {
    const width = `${items.length}) `.length;
    const inner = narrowed(view, width);
    return items.flatMap((item, at) =>
      hanging(`${view.paint('dim', `${at + 1})`.padStart(width - 1))} `, width, this.#lines(item, inner)),
    );
  }

  /** Plain fields come first, in one table. Each other field follows below its name. */
  #fields(fields: Fields, view: View): string[] {
    const isPlain = ([, json]: [string, Json]): boolean => isScalar(json) || isEmpty(json);
    const plain = [...fields].filter(isPlain);
    const names = plain.map(([name]) => bare(name));
    const cells = plain.map(([, json]) => cellOf(json));
    const sections = [...fields]
      .filter((field) => !isPlain(field))
      .flatMap(([name, json]) => [
        ...wrap(bare(name), view.width).map((line) => view.paint('cyan', line)),
        ...this.#lines(json, narrowed(view, 2)).map((line) => line && `  ${line}`),
      ]);
    return [...(plain.length > 0 ? record(names, cells, view) : []), ...sections];
  }

  /** Undefined unless the items are rows with the same columns. */
  #table(items: readonly Json[], view: View): string[] | undefined {
    const found = this.#entries(items) ?? this.#rows(items) ?? rowsOfMaps(items);
    return found && table(found.headings, found.rows, view);
  }

  #entries(items: readonly Json[]): Rows | undefined {
    const entries = isEntry(items as Json[]) ? [items as Json[]] : items;
    if (!this.#command.startsWith('X') || !entries.every(isEntry)) return undefined;
    const rows = entries.flatMap(([id, fields]) =>
      pairsOf(fields).map((pair, at): Cell[] => [{ text: at === 0 ? id : '', style: 'cyan' }, ...pair.map(cellOf)]),
    );
    return { headings: ['id', 'field', 'value'], rows };
  }

  #rows(items: readonly Json[]): Rows | undefined {
    if (!items.every(isRow)) return undefined;
    const [, headings] =
      headingsByCommand.find(
        ([commands, { length }]) => commands.test(this.#command) && items.every((row) => row.length === length),
      ) ?? [];
    return headings && { headings, rows: items.map((row) => row.map(cellOf)) };
  }
}

interface Rows {
  readonly headings: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
}

function rowsOfMaps(items: readonly Json[]): Rows | undefined {
  if (!items.every((item): item is Fields => item instanceof Map && item.size > 0)) return undefined;
  const names = [...items[0]!.keys()];
  const isLike = (item: Fields) => item.size === names.length && names.every((name) => isScalar(item.get(name) ?? []));
  if (!items.every(isLike)) return undefined;
  return { headings: names.map(bare), rows: items.map((item) => names.map((name) => cellOf(item.get(name)!))) };
}
