/**
 * What a user sees on a terminal: the text that remains after the control sequences of an output. It knows the
 * sequences that readline uses, and throws an error for any other one.
 */
export class Screen {
  readonly #lines: string[][] = [[]];
  #row = 0;
  #column = 0;
  readonly #columns: number;

  /** Breaks lines after this many columns, as a terminal does. */
  constructor(columns = Number.POSITIVE_INFINITY) {
    this.#columns = columns;
  }

  /** The lines, without blanks at their ends. */
  get text(): string {
    return this.#lines
      .map((line) =>
        // Fills the places that the cursor has skipped.
        Array.from(line, (char) => char ?? ' ')
          .join('')
          .trimEnd(),
      )
      .join('\n');
  }

  write(output: string): this {
    for (const [token] of output.matchAll(/\x1b\[[0-9;?]*[A-Za-z]|[\s\S]/gu)) {
      if (token.length > 1 && token.startsWith('\x1b')) this.#control(token);
      else this.#put(token);
    }
    return this;
  }

  #put(char: string): void {
    if (char === '\r') this.#column = 0;
    else if (char === '\n') this.#move(this.#row + 1);
    else if (char === '\t') this.#column += 8 - (this.#column % 8);
    else if (char === '\b') this.#column = Math.max(0, this.#column - 1);
    else if (char === '\x07') return;
    else if (char < ' ') throw new Error(`a character that this screen does not know: ${JSON.stringify(char)}`);
    else if (/[\x7f-\x9f\u202a-\u202e]/.test(char)) throw new Error(`a raw control: ${encodeURI(char)}`);
    else this.#print(/[\p{Script=Han}\p{Emoji_Presentation}]/u.test(char) ? [char, ''] : [char]);
  }

  #print(cells: readonly string[]): void {
    if (this.#column + cells.length > this.#columns) {
      this.#column = 0;
      this.#move(this.#row + 1);
    }
    for (const cell of cells) this.#lines[this.#row]![this.#column++] = cell;
  }

  #move(row: number): void {
    this.#row = Math.max(0, row);
    while (this.#lines.length <= this.#row) this.#lines.push([]);
  }

  #control(sequence: string): void {
    const count = Number(/\d+/.exec(sequence)?.[0] ?? '1');
    const final = sequence.at(-1)!;
    if (final === 'H') [this.#row, this.#column] = [0, 0];
    const line = this.#lines[this.#row]!;
    if (final === 'A') this.#move(this.#row - count);
    else if (final === 'B') this.#move(this.#row + count);
    else if (final === 'C') this.#column += count;
    else if (final === 'D') this.#column = Math.max(0, this.#column - count);
    else if (final === 'G') this.#column = count - 1;
    else if (final === 'J') this.#lines.length = this.#row + 1;
    if (final === 'J' || final === 'K') line.length = Math.min(this.#column, line.length);
    if (!'ABCDGHJKmhl'.includes(final))
      throw new Error(`a sequence that this screen does not know: ${JSON.stringify(sequence)}`);
  }
}
