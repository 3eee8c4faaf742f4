/** Reads CSV as databases and spreadsheets write it. The header shows the separator, and where the records begin. */
import { CsvError, type InfoField, type Options, Parser } from 'csv-parse';
import { CliError, printNotice } from '../../apps/terminal/report.js';
import { BadObject } from '../../apps/transfer/json/objects.js';
import { nameOf } from '../../apps/transfer/streams.js';
import type { Fields } from '../../client/tables/layout.js';
import { setChild } from '../../client/tables/schema/differences.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { type Column, columnIn, nullWords, valueIn } from './columns.js';
import type { TableFlags } from './flags.js';
import type { Notices } from './notices.js';
import { looksRounded, Totals } from './spreadsheets.js';

export interface Row {
  readonly line: number;
  readonly fields: Fields;
  readonly isJson?: true;
}

/** The flags that say what an ambiguous cell or row means. Without its flag, such a line is refused. */
type Choices = Pick<TableFlags, 'null' | 'quotes' | 'escapes' | 'rounded' | 'totals'>;

export interface CsvTarget extends Choices {
  readonly notices: Notices;
  /** The known field that a name means, if there is one. */
  fieldOf(name: string): string | undefined;
  columnsFor(headings: readonly string[]): readonly Column[];
}

interface Cell {
  readonly text: string;
  readonly isQuoted: boolean;
  /** Whether it begins with a quote that does not enclose it, so that its end is uncertain. */
  readonly hasStrayQuote: boolean;
}

interface Cells {
  readonly line: number;
  readonly cells: readonly Cell[];
}

/** A record of 256 KiB can need six bytes for each character. */
export const maxRowBytes = 2 * 1024 ** 2;
const maxHeaderLine = 100;
const quoteAdvice = 'write a cell with quotes as "a ""b"" c", or pass --no-quotes if no cell is quoted';
const badQuote = `a quote is not closed, or not doubled; ${quoteAdvice}`;

export const badLine = (path: string, line: number, problem: string): CliError =>
  new CliError(`${nameOf(path)}, line ${line}: ${problem}`);

export const lineBreaksIn = (text: string): number => text.match(/\r\n?|\n/g)?.length ?? 0;
const hasText = (cell: Cell | undefined): boolean => cell !== undefined && cell.text.trim() !== '';
const widthOf = ({ cells }: Cells): number => cells.filter(hasText).length;
const enclosedBytesOf = (text: string): number => Buffer.byteLength(text.replaceAll('"', '""')) + 2;

/** Yields the rows that are not empty, in pieces. */
async function* cellsOf(path: string, chunks: AsyncIterable<Buffer> | Buffer[], options: Options) {
  const rows: Cells[] = [];
  let cells: Cell[] = [];
  let line = 1;
  let rowBytes = 0;
  let cellStart = 0;
  const cast = (text: string, { quoting, bytes }: InfoField): string => {
    // The parser reads `"a" b` as it does `"""a"" b"`. Only the length in the file tells them apart.
    const hasStrayQuote = quoting ? text[0] === '"' && bytes - cellStart < enclosedBytesOf(text) : /^\s+"/.test(text);
    cells.push({ text, isQuoted: quoting, hasStrayQuote: hasStrayQuote && options.quote !== false });
    cellStart = bytes + 1;
    return text;
  };
  // A stream would discard its buffered rows at an error, whose line they decide.
  const takeRow = (_: unknown, { bytes }: { readonly bytes: number }): null => {
    if (cells.some(hasText)) rows.push({ line, cells });
    line += cells.reduce((sum, { text, isQuoted }) => sum + (isQuoted ? lineBreaksIn(text) : 0), 1);
    cells = [];
    rowBytes = 0;
    cellStart = bytes;
    return null;
  };
  const parser = new Parser({
    ...options,
    record_delimiter: ['\r\n', '\n', '\r'],
    relax_column_count: true,
    relax_quotes: true,
    cast,
    on_record: takeRow,
  }).on('error', () => {});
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

/** The text format of PostgreSQL has escapes, and no quotes. */
const quoteOf = ({ quotes, escapes }: Choices): boolean => quotes ?? !escapes;

/** The header is the first row that is wider than all above it, and names a field. Without one, any name will do. */
async function headerIn(path: string, head: string, target: CsvTarget) {
  const candidates = [];
  const lines = Buffer.from(`${head.split(/\r\n?|\n/, maxHeaderLine).join('\n')}\n`);
  for (const delimiter of /^"?sep=(.)/i.exec(head)?.[1] ?? ',;\t|') {
    let widthAbove = 0;
    for await (const rows of cellsOf(path, [lines], {
      delimiter,
      quote: quoteOf(target),
      skip_records_with_error: true,
    }))
      for (const row of rows) {
        const width = widthOf(row);
        const names = row.cells.map(({ text }) => text.trim());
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
  const trim = header.cells.length > 1 && header.cells.slice(1).every(({ text }) => text.startsWith(' '));
  const totals = new Totals();
  let readRow: ((row: Cells) => Row) | undefined;
  for await (const piece of cellsOf(path, bytes, { delimiter, trim, quote: quoteOf(target) })) {
    const rows: Row[] = [];
    for (const row of piece)
      try {
        if (row.line < header.line) continue;
        checkQuotes(row, delimiter, target);
        if (!readRow) readRow = rowReader(row, delimiter, target);
        else if (target.totals !== false && totals.isNext(row.cells.map(({ text }) => text)))
          throw new BadObject('this is a row of totals; remove it, or pass --no-totals if it is a record');
        else rows.push(readRow(row));
      } catch (error) {
        throw error instanceof BadObject ? badLine(path, row.line, error.message) : error;
      }
    yield rows;
  }
}

/** A quote within a cell is text. One at its start may enclose it, so that must be unambiguous. */
function checkQuotes({ cells }: Cells, delimiter: string, { quotes }: Choices): void {
  if (cells.some(({ hasStrayQuote }) => hasStrayQuote)) throw new BadObject(badQuote);
  // Only files with tabs commonly quote nothing. In all others, RFC 4180 decides.
  if (quotes || delimiter !== '\t' || cells.length === 1) return;
  if (!cells.some(({ text, isQuoted }) => isQuoted && /[\r\n]/.test(text))) return;
  const lines = cells
    .map(({ text }) => text)
    .join(delimiter)
    .match(/[^\r\n]+/g)!;
  if (lines.length > 1 && lines.every((text) => text.split(delimiter).length === cells.length))
    throw new BadObject(
      'quotes join lines that look like separate rows; pass --no-quotes if they are, or else --quotes',
    );
}

const escapedCharacters: Readonly<Record<string, string>> = {
  '\\': '\\',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
};

function textOf({ name }: Column, cell: Cell, delimiter: string, { escapes, null: nullWord }: Choices): string {
  const { text } = cell;
  if (escapes === false) return text;
  const hasEscapes = text.includes('\\') && !text.replace(/\\[\\bfnrtv]/g, '').includes('\\');
  const where = `the column ${JSON.stringify(name)}`;
  if (escapes) {
    if (hasEscapes) return text.replace(/\\(.)/g, (_, letter: string) => escapedCharacters[letter]!);
    if (!text.includes('\\')) return text;
    throw new BadObject(`${where} has a backslash that is no escape of PostgreSQL; double it, or leave out --escapes`);
  }
  const hasTabs = delimiter === '\t';
  const hasNullOfPostgres = nullWord === '\\N';
  const isAmbiguous = hasEscapes
    ? hasNullOfPostgres || (hasTabs && !cell.isQuoted)
    : hasNullOfPostgres && hasTabs && (cell.isQuoted || text === '');
  if (!isAmbiguous) return text;
  throw new BadObject(`${where} reads differently in the text format of PostgreSQL; pass --escapes or --no-escapes`);
}

/** Whether an unquoted cell may stand for null. NA is also Namibia, so it does only where it cannot be text. */
function mayBeNull({ name, type }: Column, text: string, quotesAllText: boolean): boolean {
  const isText = (type === 'text' || type === 'escaped') && !quotesAllText;
  return nullWords.includes(text) && !(isText && (text === 'NA' || (text === 'NULL' && name === 'id')));
}

function readCell(column: Column, cell: Cell, delimiter: string, choices: Choices, quotesAllText: boolean): unknown {
  const { text, isQuoted } = cell;
  const nullWord = choices.null ?? (choices.escapes ? '\\N' : undefined);
  if (!isQuoted && text === nullWord) return null;
  const refuse = (what: string) => new BadObject(`the column ${JSON.stringify(column.name)} has ${what}`);
  if (!isQuoted && nullWord === undefined && mayBeNull(column, text, quotesAllText))
    throw refuse(`${text}; pass --null ${shellWord(text)} to read it as null, or --no-null if it is text`);
  const allowsRounding = choices.rounded === 'allow';
  if (!allowsRounding && looksRounded(text, column.type === 'number'))
    throw refuse(`${text}, which a spreadsheet may have rounded; write all digits, or pass --rounded allow`);
  const content = textOf(column, cell, delimiter, choices);
  return valueIn(column, content === '' && !isQuoted && !choices.escapes ? null : content, delimiter, allowsRounding);
}

function rowReader(header: Cells, delimiter: string, target: CsvTarget): (row: Cells) => Row {
  const positions = header.cells.flatMap((cell, at) => (hasText(cell) ? [at] : []));
  const headings = positions.map((at) => header.cells[at]!.text.trim());
  const columns = target.columnsFor(headings);
  const width = positions.at(-1)! + 1;
  const quotesAllText = header.cells.every(({ isQuoted }) => isQuoted);
  return ({ line, cells }) => {
    if (cells.length < width)
      throw new BadObject(`this row has ${cells.length} of the header's ${width} columns; complete it, or remove it`);
    const stray = cells.findIndex((cell, at) => at > 0 && !hasText(header.cells[at]) && hasText(cell));
    if (stray >= 0)
      throw new BadObject(`column ${stray + 1} has no heading; add one, or put quotes around a cell with a separator`);
    if (positions.length > 1 && positions.every((at, n) => cells[at]!.text.trim() === headings[n]))
      throw new BadObject('this row repeats the header; remove it');
    // pandas and R write the numbers of the rows there.
    if (positions[0] !== 0 && hasText(cells[0]!))
      target.notices.add('ignoring the unnamed first column', line, () => '; give it a heading to import it');
    const fields: Fields = {};
    for (const [n, column] of columns.entries()) {
      const cell = cells[positions[n]!]!;
      const value = readCell(column, cell, delimiter, target, quotesAllText);
      if (cell.text === 'NA' && !cell.isQuoted && column.name !== 'id' && target.null === undefined)
        target.notices.add('reading NA as text', line, () => '; for null, pass --null NA');
      if (value !== undefined) setChild(fields, column.name, value);
    }
    return { line, fields };
  };
}
