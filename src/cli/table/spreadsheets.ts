/** Recognises what a spreadsheet does to a file: it rounds long numbers, and people add a row of totals. */

/** Excel saves 12 or more digits as `1.76723E+12`. An export's own `1e+21` is exact. */
export const looksRounded = (cell: string): boolean =>
  cell.includes('+') && Number(/^-?\d(?:[.,]\d+)?e\+(\d+)$/i.exec(cell)?.[1]) >= 11 && cell !== `${Number(cell)}`;

const totalLabel = /^\s*((grand |sub)?total[es]?|sum(me|a)?|gesamt\w*|totaal|итого|合计|合計)\s*(:|$)/i;

export class Totals {
  readonly #columns: { sum: number; count: number }[] = [];
  #last: readonly string[] = [];

  add(cells: readonly string[]): void {
    for (let at = 0; at < this.#last.length; at++) {
      const value = Number(this.#last[at]);
      if (!value) continue;
      this.#columns[at] ??= { sum: 0, count: 0 };
      this.#columns[at]!.sum += value;
      this.#columns[at]!.count++;
    }
    this.#last = cells;
  }

  get areInLastRow(): boolean {
    // Two values add up to a third too often, as in 1, 2, 3.
    const hasSum = this.#columns.some(
      ({ sum, count }, at) => count > 2 && Math.abs(Number(this.#last[at]) / sum - 1) < 1e-9,
    );
    return hasSum || totalLabel.test(this.#last.find(Boolean) ?? '');
  }
}
