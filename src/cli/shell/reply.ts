/**
 * Lays out a reply for a terminal. The shape of the reply decides: a list becomes numbered lines, a map a line for each
 * field, and a list of uniform rows a table (display/tables.ts).
 *
 * Invariant: every text from a node passes `printable`.
 */

import { printable } from '../../apps/terminal/report.js';
import { nameScans, reportCommands } from '../../shared/protocol/command-sets/shell.js';
import { indentJson, type Json, parseJson } from '../display/json.js';
import { hangingIndent, narrowed, table, type View, wrap } from '../display/layout.js';
import {
  cellOf,
  cursorNote,
  type Fields,
  isEmpty,
  isScalar,
  isScan,
  splitFields,
  type Table,
  tableOfList,
  tableOfReply,
} from '../display/tables.js';
import { linesOf, quoted, quoteIfAmbiguous } from '../display/words.js';
import { nameOf } from './typed.js';

const jsonOf = (reply: string): Json | undefined => (/^["[{]/.test(reply) ? parseJson(reply) : undefined);
const subcommandOf = (line: string): string => nameOf(line.replace(/^\s*\S+/, ''));

/** Formats `reply` for the terminal. `line` is the command that was sent. */
export function replyLines(line: string, reply: string, view: View): string[] {
  const json = jsonOf(reply);
  if (json !== undefined) return new Layout(nameOf(line)).top(subcommandOf(line), json, view);
  const style = reply.startsWith('ERR ') ? 'red' : reply.startsWith('UNKNOWN ') ? 'yellow' : undefined;
  if (style) return wrap(printable(reply), view.width).map((line) => view.paint(style, line));
  const integer = /^\(integer\) (-?\d+)$/.exec(reply)?.[1];
  if (integer) return [`${view.paint('dim', '(integer)')} ${view.paint('yellow', integer)}`];
  return [reply === '(nil)' ? view.paint('dim', reply) : printable(reply)];
}

/** The tables of `replyLines`, for the console of the web page. Undefined if a part of the reply is no table. */
export function replyTables(line: string, reply: string): (Table & { caption?: string })[] | undefined {
  const [command, json] = [nameOf(line), jsonOf(reply)];
  const parts = (part: Json, caption?: string): ((Table & { caption?: string }) | undefined)[] => {
    if (!(part instanceof Map)) {
      const replyTable = Array.isArray(part) ? tableOfList(command, part) : undefined;
      return [replyTable && { ...replyTable, caption }];
    }
    const { plain, nested } = splitFields(part);
    const nestedTables = nested.flatMap(([name, field]) =>
      parts(field, caption ? `${caption} › ${quoteIfAmbiguous(name)}` : quoteIfAmbiguous(name)),
    );
    return [...plain.map((one) => ({ ...one, caption })), ...nestedTables];
  };
  if (json === undefined || isEmpty(json)) return undefined;
  const wholeReplyTable = tableOfReply(command, subcommandOf(line), json);
  const tables = wholeReplyTable ? [wholeReplyTable] : parts(json);
  return tables.every((one) => one !== undefined) ? tables : undefined;
}

class Layout {
  readonly #command: string;

  constructor(command: string) {
    this.#command = command;
  }

  /** Lays out a whole reply, handling the shapes that occur only at the top level. */
  top(subcommand: string, json: Json, view: View): string[] {
    const command = this.#command;
    const replyTable = tableOfReply(command, subcommand, json);
    if (replyTable) return tableLines(replyTable, view);
    if (typeof json === 'string' && reportCommands.has(command) && json.includes('\n')) return linesOf(json);
    if (!nameScans.has(command) || !isScan(json)) return this.#lines(json, view);
    return [...this.#lines(json[1], view), view.paint('dim', cursorNote(json[0]))];
  }

  /** Lays out any value. Strings are never wrapped, so that the user can copy them. */
  #lines(json: Json, view: View): string[] {
    if (typeof json === 'string') return indentJson(json, view.paint) ?? [view.paint('green', quoted(json))];
    if (isScalar(json) || isEmpty(json)) {
      const { text, style } = cellOf(json);
      return [view.paint(style!, text)];
    }
    if (json instanceof Map) return this.#fields(json, view);
    const replyTable = tableOfList(this.#command, json);
    return replyTable ? tableLines(replyTable, view) : this.#numbered(json, view);
  }

  #numbered(items: readonly Json[], view: View): string[] {
    const width = `${items.length}) `.length;
    const itemView = narrowed(view, width);
    return items.flatMap((item, at) =>
      hangingIndent(`${view.paint('dim', `${at + 1})`.padStart(width - 1))} `, width, this.#lines(item, itemView)),
    );
  }

  /** Lays out a map: first one table of its scalar fields, then each nested field below its name. */
  #fields(fields: Fields, view: View): string[] {
    const { plain, nested } = splitFields(fields);
    const sections = nested.flatMap(([name, json]) => [
      ...wrap(quoteIfAmbiguous(name), view.width).map((line) => view.paint('cyan', line)),
      ...this.#lines(json, narrowed(view, 2)).map((line) => line && `  ${line}`),
    ]);
    return [...plain.flatMap((one) => tableLines(one, view)), ...sections];
  }
}

function tableLines({ headings, rows, footer, source = [] }: Table, view: View): string[] {
  const body = rows.length > 0 ? table(headings, rows, view) : [view.paint('dim', '(empty)')];
  const notes = footer === undefined ? [] : wrap(footer, view.width);
  return [...body, ...notes.map((line) => view.paint('dim', line)), ...source];
}
