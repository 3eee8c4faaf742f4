/** Recognises what a spreadsheet does to a file: it rounds long numbers, and people add a row of totals. */

/** Excel saves 12 or more digits as `1.76723E+12`. Programs write a small e, and a number holds at most 16 digits. */
export function looksRounded(cell: string, isNumber: boolean): boolean {
  const exponent = Number(cell.includes('E+') && /^-?\d(?:[.,]\d+)?E\+(\d+)$/.exec(cell)?.[1]);
  return exponent >= 11 && !(isNumber && exponent > 15);
}

const totalLabel =
  /^\s*((grand |sub)?total[es]?( (amount|sum|value))?|sum(me|a)?|gesamt\w*|ergebnis|totaal|итого|合计|合計)\s*([:(]|$)/i;

/** Also reads 5,00 and $5.00, as a cell of text may have them. */
const amountIn = (cell = ''): number => Number(cell) || Number(cell.replace(/\p{Sc}/gu, '').replace(',', '.'));

export class Totals {
  readonly #sums: number[] = [];

  /** Takes the next row. Returns whether it has the label of totals, and a cell that is the sum of those above it. */
  isNext(cells: readonly string[]): boolean {
    const amounts = cells.map((cell) => (/^[-\d\p{Sc}]/u.test(cell) && amountIn(cell)) || 0);
    const hasSum = amounts.some((amount, at) => Math.abs(amount / this.#sums[at]! - 1) < 1e-9);
    for (const [at, amount] of amounts.entries()) this.#sums[at] = (this.#sums[at] ?? 0) + amount;
    return hasSum && totalLabel.test(cells.find(Boolean) ?? '');
  }
}
