/** Recognises what a spreadsheet does to a file: it rounds long numbers, and people add a row of totals. */

/** Excel saves 12 or more digits as `1.76723E+12`. An export's own `1e+21` is exact. */
export const looksRounded = (cell: string): boolean =>
  cell.includes('+') && Number(/^-?\d(?:[.,]\d+)?e\+(\d+)$/i.exec(cell)?.[1]) >= 11 && cell !== `${Number(cell)}`;

const totalLabel =
  /^\s*((grand |sub)?total[es]?( (amount|sum|value))?|sum(me|a)?|gesamt\w*|ergebnis|totaal|итого|合计|合計)\s*([:(]|$)/i;

/** Also reads 5,00 and $5.00, as a cell of text may have them. */
const amountIn = (cell = ''): number => Number(cell) || Number(cell.replace(/\p{Sc}/gu, '').replace(',', '.'));

export class Totals {
  readonly #columns: { sum: number; count: number }[] = [];
  /** The last row comes first. The one before it matters too, because a footer may follow the totals. */
  #rows: readonly { readonly line: number; readonly cells: readonly string[] }[] = [];

  add(line: number, cells: readonly string[]): void {
    const [previous] = this.#rows;
    for (const [at, cell] of previous?.cells.entries() ?? []) {
      const value = /^[-\d\p{Sc}]/u.test(cell) && amountIn(cell);
      if (!value) continue;
      this.#columns[at] ??= { sum: 0, count: 0 };
      this.#columns[at].sum += value;
      this.#columns[at].count++;
    }
    this.#rows = previous ? [{ line, cells }, previous] : [{ line, cells }];
  }

  /** The line of a row of totals at the end of the file, if there is one. */
  get line(): number | undefined {
    const [last] = this.#rows;
    // Two values add up to a third too often, as in 1, 2, 3.
    const hasSum = this.#columns.some(
      ({ sum, count }, at) => count > 2 && Math.abs(amountIn(last!.cells[at]) / sum - 1) < 1e-9,
    );
    return (hasSum ? last : this.#rows.find(({ cells }) => totalLabel.test(cells.find(Boolean) ?? '')))?.line;
  }
}
