/** Recognises what a spreadsheet does to a file: it rounds long numbers, and people add a row of totals. */

/** Excel saves 12 or more digits as `1.76723E+12`. An export's own `1e+21` is exact. */
export const looksRounded = (cell: string): boolean =>
  cell.includes('+') && Number(/^-?\d(?:[.,]\d+)?e\+(\d+)$/i.exec(cell)?.[1]) >= 11 && cell !== `${Number(cell)}`;

/** Excel's default format rounds to this many decimals, and then omits trailing zeros. */
const excelDecimals = 5;

/**
 * How likely a cell is the rounded form of a stored value. It is `certain` if the cell has Excel's six digits, or five
 * of them and a zero. With fewer, as in `2E+11` or `2.93E+12`, a person or a program may well mean that number.
 */
export function roundingOf(cell: string, stored: unknown): 'certain' | 'possible' | undefined {
  if (typeof stored !== 'number' && !(typeof stored === 'string' && /^[+-]?\d{12,}(\.\d+)?$/.test(stored)))
    return undefined;
  const [, { length: decimals } = '', exponent] = /(?:[.,](\d+))?e\+(\d+)/i.exec(cell)!;
  const error = Math.abs(Number(stored) - Number(cell.replace(',', '.')));
  const isRoundedTo = (places: number) => error <= 10 ** (Number(exponent) - places) / 2;
  if (!isRoundedTo(decimals)) return undefined;
  return decimals >= excelDecimals - 1 && isRoundedTo(excelDecimals) ? 'certain' : 'possible';
}

const totalLabel = /^\s*((grand |sub)?total[es]?|sum(me|a)?|gesamt\w*|totaal|итого|合计|合計)\s*(:|$)/i;

export class Totals {
  readonly #columns: { sum: number; count: number }[] = [];
  #last: readonly (string | null)[] = [];

  add(cells: readonly (string | null)[]): void {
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
