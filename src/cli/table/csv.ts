/** Reads CSV as databases and spreadsheets write it. The header shows the separator, and where the records begin. */
import { CsvError, type Options, Parser } from 'csv-parse';
import type { Fields } from '../../client/tables/layout.js';
import { CliError, printNotice } from '../../terminal/report.js';
import { BadObject } from '../../transfer/json-objects.js';
import { nameOf } from '../../transfer/streams.js';
import { type Column, columnIn, valueIn } from './columns.js';

export interface Row {
  readonly line: number;
  readonly fields: Fields;
}

export interface CsvTarget {
  /** The known field that a name means, if there is one. */
  fieldOf(name: string): string | undefined;
  columnsFor(headings: readonly string[]): readonly Column[];
}

/** A cell is null if it is empty and has no quotes. */
interface Cells {
  readonly line: number;
  readonly cells: readonly (string | null)[];
}

/** A record of 256 KiB can need six bytes for each character. */
export const maxRowBytes = 2 * 1024 ** 2;
const maxHeaderLine = 100;

export const badLine = (path: string, line: number, problem: string): CliError =>
  new CliError(`${nameOf(path)}, line ${line}: ${problem}`);

export const lineBreaksIn = (text: string): number => text.match(/\r\n?|\n/g)?.length ?? 0;
const hasText = (cell: string | null): boolean => cell !== null && cell.trim() !== '';
const widthOf = ({ cells }: Cells): number => cells.filter(hasText).length;

/** Yields the rows that are not empty, in pieces. */
async function* cellsOf(path: string, chunks: AsyncIterable<Buffer> | Buffer[], options: Options) {
  const rows: Cells[] = [];
  let line = 1;
  let rowBytes = 0;
  const parser = new Parser({
    ...options,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    raw: true,
  });
  // A stream discards its buffered rows at an error, whose line they decide. The parser's own hooks double its time.
  parser.on('error', () => {}).push = (parsed: { record: string[]; raw: string } | null) => {
    if (!parsed) return false;
    const { record, raw } = parsed;
    const quotes = raw.includes('""') ? raw.replace(/"[^"]*"/g, '"').split(`${options.delimiter}`) : [];
    const cells = record.map((cell, at) => (cell !== '' || quotes[at]?.includes('"') ? cell : null));
    if (cells.some(hasText)) rows.push({ line, cells });
    line += 1 + lineBreaksIn(record.join());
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
    if (error instanceof CsvError)
      throw badLine(path, line, 'a quote is not closed, or not doubled; write a cell with quotes as "a ""b"" c"');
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
    for await (const rows of cellsOf(path, [lines], { delimiter, relax_quotes: true, skip_records_with_error: true }))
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
  let readRow: ((row: Cells) => Row) | undefined;
  for await (const piece of cellsOf(path, bytes, { delimiter, trim })) {
    const rows: Row[] = [];
    for (const row of piece)
      try {
        if (readRow) rows.push(readRow(row));
        else if (row.line >= header.line) readRow = rowReader(row, delimiter, target);
      } catch (error) {
        throw error instanceof BadObject ? badLine(path, row.line, error.message) : error;
      }
    yield rows;
  }
}

function rowReader(header: Cells, delimiter: string, target: CsvTarget): (row: Cells) => Row {
  const positions = header.cells.flatMap((cell, at) => (hasText(cell) ? [at] : []));
  const headings = positions.map((at) => header.cells[at]!.trim());
  const columns = target.columnsFor(headings);
  const width = positions.at(-1)! + 1;
  return ({ line, cells }) => {
    if (cells.length < width)
      throw new BadObject(`this row has ${cells.length} of the header's ${width} columns; complete it, or remove it`);
    const stray = cells.findIndex((cell, at) => !hasText(header.cells[at] ?? null) && hasText(cell));
    if (stray >= 0)
      throw new BadObject(`column ${stray + 1} has no heading; add one, or put quotes around a cell with a separator`);
    if (positions.length > 1 && positions.every((at, n) => cells[at]?.trim() === headings[n]))
      throw new BadObject('this row repeats the header; remove it');
    const values = columns.map((column, n) => [column.name, valueIn(column, cells[positions[n]!]!, delimiter)]);
    return { line, fields: Object.fromEntries(values.filter(([, value]) => value !== undefined)) };
  };
}
