/**
 * Fits text into the columns of a terminal. All texts here are printable already, and have no colours yet.
 *
 * Invariant: no line of a table is wider than its view, provided that the view has at least `minViewWidth` columns.
 */
import { eastAsianWidth } from 'get-east-asian-width';
import type { Paint, Style } from './style.js';

export interface View {
  readonly width: number;
  readonly paint: Paint;
}

const zeroWidth = /(?!\u00ad)[\p{Mn}\p{Me}\p{Cf}\u1160-\u11ff]/u;

function charWidth(char: string): number {
  if (char < '\u0300') return 1;
  return zeroWidth.test(char) ? 0 : eastAsianWidth(char.codePointAt(0)!);
}

/** The number of columns that a text takes, as `wcswidth` counts them. */
export function widthOf(text: string): number {
  let width = 0;
  for (const char of text) width += charWidth(char);
  return width;
}

export const padded = (text: string, width: number): string => text + ' '.repeat(Math.max(0, width - widthOf(text)));

export const widest = (texts: readonly string[]): number => texts.reduce((max, one) => Math.max(max, widthOf(one)), 0);

/** Wraps a text at a blank, else after a separator, else within a word. Stops at `maxLines`, with `…`. */
export function wrap(text: string, width: number, maxLines = Number.POSITIVE_INFINITY): string[] {
  const lines: string[] = [];
  for (let start = 0; ; ) {
    const end = fittingEnd(text, start, width);
    if (end === text.length) return [...lines, text.slice(start)];
    if (lines.length + 1 === maxLines) return [...lines, `${text.slice(start, fittingEnd(text, start, width - 1))}…`];
    const line = text.slice(start, end);
    const spaceAt = text[end] === ' ' ? line.length : line.lastIndexOf(' ');
    const length = spaceAt > 0 ? spaceAt : (/^.{4,}[,:/_|-]/.exec(line)?.[0].length ?? line.length);
    lines.push(line.slice(0, length));
    start += length + (spaceAt > 0 ? 1 : 0);
  }
}

/** Returns the end of the longest substring from `start` that fits `width`, taking at least one character. */
function fittingEnd(text: string, start: number, width: number): number {
  let end = start;
  for (let usedWidth = 0; end < text.length; ) {
    const char = String.fromCodePoint(text.codePointAt(end)!);
    usedWidth += charWidth(char);
    if (usedWidth > width && end > start) break;
    end += char.length;
  }
  return end;
}

export const minViewWidth = 20;

/** Prefixes the first line with `first`, and indents the remaining lines by `width` spaces. */
export const hangingIndent = (first: string, width: number, lines: readonly string[]): string[] =>
  lines.map((line, at) => (at === 0 ? first : ' '.repeat(width)) + line);

export const narrowed = (view: View, by: number): View => ({ ...view, width: Math.max(minViewWidth, view.width - by) });

export interface Cell {
  readonly text: string;
  readonly style?: Style;
  /** A column of numbers is aligned to the right. */
  readonly isNumber?: boolean;
}

const gap = '  ';
/** If a column would have to shrink below this width, each row is shown vertically instead. */
const minColumnWidth = 9;
/** Cells are cut off after this many lines, so that one large value cannot fill the screen. */
const maxCellLines = 8;

/** Rows in aligned columns, below their headings if there are any. The widest columns shrink, and their cells wrap. */
export function table(headings: readonly string[], rows: readonly (readonly Cell[])[], view: View): string[] {
  const allRows = headings.length > 0 ? [headings.map((text): Cell => ({ text, style: 'bold' })), ...rows] : rows;
  const naturalWidths = allRows[0]!.map((_, at) => widest(allRows.map((row) => row[at]!.text)));
  const widths = fitWidths(naturalWidths, view.width - gap.length * (naturalWidths.length - 1));
  if (headings.length > 2 && widths.some((width, at) => width < Math.min(naturalWidths[at]!, minColumnWidth)))
    return rows.flatMap((row, at) => [...(at === 0 ? [] : ['']), ...record(headings, row, view)]);
  const isRightAligned = widths.map((_, at) => headings.length > 0 && rows.every((row) => row[at]!.isNumber));
  return allRows.flatMap((row) => {
    const cells = row.map(({ text }, at) => wrap(text, widths[at]!, maxCellLines));
    const part = (at: number, line: number): string => {
      const text = cells[at]![line] ?? '';
      const blanks = padded(text, widths[at]!).slice(text.length);
      const painted = row[at]!.style ? view.paint(row[at]!.style, text) : text;
      return isRightAligned[at] ? blanks + painted : painted + blanks;
    };
    const length = Math.max(...cells.map((lines) => lines.length));
    return Array.from({ length }, (_, line) => cells.map((_, at) => part(at, line)).join(gap)).map((l) => l.trimEnd());
  });
}

/** Lays out one row vertically, as name and value pairs. */
function record(names: readonly string[], cells: readonly Cell[], view: View): string[] {
  const rows = cells.map((cell, at): Cell[] => [{ text: names[at]!, style: 'cyan' }, cell]);
  return table([], rows, view);
}

/** Shares `total` among columns: narrow ones get what they need, the others equal parts of the rest. */
function fitWidths(naturalWidths: readonly number[], total: number): number[] {
  const widths = [...naturalWidths];
  const order = [...naturalWidths.keys()].sort((a, b) => naturalWidths[a]! - naturalWidths[b]!);
  let remainingWidth = total;
  for (const [fittedCount, at] of order.entries()) {
    widths[at] = Math.min(naturalWidths[at]!, Math.max(2, Math.floor(remainingWidth / (order.length - fittedCount))));
    remainingWidth -= widths[at];
  }
  return widths;
}
