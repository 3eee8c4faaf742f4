/** Reads CSV as databases and spreadsheets write it. The header shows the separator, and where the records begin. */
import { CsvError, type Options, Parser } from 'csv-parse';
import type { Fields } from '../../client/tables/layout.js';
import { shellWord } from '../../client/tables/problems.js';
import { setChild } from '../../client/tables/schema/differences.js';
import { CliError, printNotice } from '../../terminal/report.js';
import { BadObject } from '../../transfer/json-objects.js';
import { nameOf } from '../../transfer/streams.js';
import { type Column, columnIn, valueIn } from './columns.js';
import type { Notices } from './notices.js';
import { looksRounded, Totals } from './spreadsheets.js';

export interface Row {
  readonly line: number;
  readonly fields: Fields;
  /** The cells that a spreadsheet may have rounded. */
  readonly rounded?: readonly (readonly [name: string, cell: string])[] | undefined;
}

export interface CsvTarget {
  readonly notices: Notices;
  /** The unquoted cell that means null. */
  readonly null?: string | undefined;
  /** False if a quote never encloses a cell. */
  readonly quotes?: boolean | undefined;
  /** The known field that a name means, if there is one. */
  fieldOf(name: string): string | undefined;
  columnsFor(headings: readonly string[]): readonly Column[];
}

/** A cell is null if it is empty and has no quotes. */
interface Cells {
  readonly line: number;
  readonly cells: readonly (string | null)[];
  readonly raw: string;
  /** The cells as written, with one `"` for a quoted part at their start. Empty if the row has no quote. */
  readonly outlines: readonly string[];
}

/** A record of 256 KiB can need six bytes for each character. */
export const maxRowBytes = 2 * 1024 ** 2;
const maxHeaderLine = 100;
const quoteAdvice = 'write a cell with quotes as "a ""b"" c", or pass --no-quotes if no cell is quoted';
const badQuote = `a quote is not closed, or not doubled; ${quoteAdvice}`;

export const badLine = (path: string, line: number, problem: string): CliError =>
  new CliError(`${nameOf(path)}, line ${line}: ${problem}`);

export const lineBreaksIn = (text: string): number => text.match(/\r\n?|\n/g)?.length ?? 0;
const hasText = (cell: string | null): boolean => cell !== null && cell.trim() !== '';
const widthOf = ({ cells }: Cells): number => cells.filter(hasText).length;

/** The parser does not tell which cells had quotes. */
function outliner({ delimiter, trim, quote }: Options): (raw: string) => string[] {
  const separator = `\\u{${`${delimiter}`.codePointAt(0)!.toString(16)}}`;
  const space = trim ? `[^\\S${separator}]*` : '';
  const quoted = new RegExp(`(?<=^|${separator})${space}(?:"[^"]*")+${space}`, 'gu');
  return (raw) =>
    quote && raw.includes('"')
      ? raw
          .replace(quoted, '"')
          .replace(/[\r\n]+$/, '')
          .split(`${delimiter}`)
      : [];
}

/** Yields the rows that are not empty, in pieces. */
async function* cellsOf(path: string, chunks: AsyncIterable<Buffer> | Buffer[], options: Options) {
  const rows: Cells[] = [];
  let line = 1;
  let rowBytes = 0;
  const outlinesOf = outliner(options);
  const parser = new Parser({
    ...options,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    relax_quotes: true,
    raw: true,
  });
  // A stream discards its buffered rows at an error, whose line they decide. The parser's own hooks double its time.
  parser.on('error', () => {}).push = (parsed: { record: string[]; raw: string } | null) => {
    if (!parsed) return false;
    const { record, raw } = parsed;
    const outlines = outlinesOf(raw);
    const cells = record.map((cell, at) => (cell !== '' || outlines[at]?.includes('"') ? cell : null));
    if (cells.some(hasText)) rows.push({ line, cells, raw, outlines });
    line += outlines.length > 0 ? 1 + lineBreaksIn(record.join()) : 1;
    rowBytes = 0;
    return true;
  };
  const parse = async (chunk?: Buffer): Promise<Cells[]> => {
    rowBytes += chunk?.length ?? 0;
    if (rowBytes > maxRowBytes)
      throw badLine(
        path,
        line,
        'a record may have 256 KiB, and this row has over 2 MiB; shorten it, or close its quote',
      );
    const error = await new Promise((resolve) =>
      chunk ? parser.write(chunk, resolve) : parser.end(resolve as () => void),
    );
    // The parser's message quotes the input, which may be a secret.
    if (error instanceof CsvError) throw badLine(path, line, badQuote);
    if (error) throw error;
    return rows.splice(0);
  };
  for await (const chunk of chunks) yield await parse(chunk);
  yield await parse();
}

/** The header is the first row that is wider than all above it, and names a field. Without one, any name will do. */
async function headerIn(path: string, head: string, target: CsvTarget) {
  const candidates = [];
  const lines = Buffer.from(`${head.split(/\r\n?|\n/, maxHeaderLine).join('\n')}\n`);
  for (const delimiter of /^"?sep=(.)/i.exec(head)?.[1] ?? ',;\t|') {
    let widthAbove = 0;
    for await (const rows of cellsOf(path, [lines], {
      delimiter,
      quote: target.quotes ?? true,
      skip_records_with_error: true,
    }))
      for (const row of rows) {
        const width = widthOf(row);
        const names = row.cells.map((cell) => cell?.trim() ?? '');
        const namesField = names.some((name) => target.fieldOf(columnIn(name)?.name ?? name));
        if (width > widthAbove)
          candidates.push({ ...row, delimiter, width, rank: (namesField ? 0 : 2) + Number(width === 1) });
        widthAbove = Math.max(widthAbove, width);
      }
  }
  return candidates.sort((a, b) => a.rank - b.rank || a.line - b.line || b.width - a.width)[0];
}

export async function* csvRows(path: string, bytes: AsyncIterable<Buffer>, head: string, target: CsvTarget) {
  const header = await headerIn(path, head, target);
  if (!header) throw badLine(path, 1, 'there is no header; begin the file with the names of its columns');
  const { delimiter } = header;
  if (header.line > 1)
    printNotice(`${nameOf(path)}: the header is in line ${header.line}; ignoring the lines above it`);
  const trim = header.cells.length > 1 && header.cells.slice(1).every((cell) => cell?.startsWith(' '));
  const totals = new Totals();
  let lastLine = 0;
  let readRow: ((row: Cells) => Row) | undefined;
  for await (const piece of cellsOf(path, bytes, { delimiter, trim, quote: target.quotes ?? true })) {
    const rows: Row[] = [];
    for (const row of piece)
      try {
        if (row.line < header.line) continue;
        if (row.outlines.length > 0) checkQuotes(row, delimiter, target.notices);
        if (readRow) {
          rows.push(readRow(row));
          totals.add(row.cells);
          lastLine = row.line;
        } else readRow = rowReader(row, delimiter, target);
      } catch (error) {
        throw error instanceof BadObject ? badLine(path, row.line, error.message) : error;
      }
    yield rows;
  }
  if (totals.areInLastRow)
    printNotice(`${nameOf(path)}: line ${lastLine} looks like a row of totals; remove it unless it is a record`);
}

/** A quote within a cell is text. One at its start may enclose it, so that must be unambiguous. */
function checkQuotes({ line, cells, raw, outlines }: Cells, delimiter: string, notices: Notices): void {
  if (outlines.some((outline, at) => outline !== '"' && /^\s*"/.test(outline) && /^\s*"/.test(cells[at] ?? '')))
    throw new BadObject(badQuote);
  const lines = raw.match(/[^\r\n]+/g)!;
  if (lines.length > 1 && cells.length > 1 && lines.every((text) => text.split(delimiter).length === cells.length))
    notices.add('quotes join lines that look like separate rows', line, () => `; ${quoteAdvice}`);
}

function rowReader(header: Cells, delimiter: string, target: CsvTarget): (row: Cells) => Row {
  const positions = header.cells.flatMap((cell, at) => (hasText(cell) ? [at] : []));
  const headings = positions.map((at) => header.cells[at]!.trim());
  const columns = target.columnsFor(headings);
  const width = positions.at(-1)! + 1;
  return ({ line, cells, outlines }) => {
    if (cells.length < width)
      throw new BadObject(`this row has ${cells.length} of the header's ${width} columns; complete it, or remove it`);
    const stray = cells.findIndex((cell, at) => at > 0 && !hasText(header.cells[at] ?? null) && hasText(cell));
    if (stray >= 0)
      throw new BadObject(`column ${stray + 1} has no heading; add one, or put quotes around a cell with a separator`);
    if (positions.length > 1 && positions.every((at, n) => cells[at]?.trim() === headings[n]))
      throw new BadObject('this row repeats the header; remove it');
    // pandas and R write the numbers of the rows there.
    if (positions[0] !== 0 && hasText(cells[0]!))
      target.notices.add('ignoring the unnamed first column', line, () => '; give it a heading to import it');
    const fields: Fields = {};
    const rounded: [string, string][] = [];
    for (let n = 0; n < columns.length; n++) {
      const column = columns[n]!;
      const cell = cells[positions[n]!] ?? null;
      const bare = outlines[positions[n]!] === '"' ? undefined : (cell ?? '');
      const notice = (what: string, advice: string) =>
        target.notices.add(`the column ${JSON.stringify(column.name)} has ${what}`, line, () => advice);
      const isNull = bare !== undefined && bare === target.null;
      if (!isNull && (bare === 'NULL' || bare === '\\N' || bare === 'NA'))
        notice(`the text ${bare}`, `; to read it as null, pass --null ${shellWord(bare)}`);
      if (cell && looksRounded(cell)) {
        notice(
          'a number that a spreadsheet may have rounded',
          `: ${cell}; export with --spreadsheet, or write all digits`,
        );
        rounded.push([column.name, cell]);
      }
      const value = isNull ? null : valueIn(column, cell, delimiter);
      if (value !== undefined) setChild(fields, column.name, value);
    }
    return { line, fields, rounded: rounded.length > 0 ? rounded : undefined };
  };
}
