/** Ctrl-R: the incremental search backwards through the history, with the keys of bash. */
import type { Key } from 'node:readline';
import { printable } from '../../apps/terminal/report.js';

export class HistorySearch {
  /** The history lines, newest first. */
  readonly #lines: readonly string[];
  /** What the user had typed before the search. */
  readonly draft: string;
  #query = '';
  /** The position of the line that is shown; -1 before the first match. */
  #at = -1;
  #hasFailed = false;

  constructor(lines: readonly string[], draft: string) {
    this.#lines = lines;
    this.draft = draft;
  }

  get prompt(): string {
    return `(${this.#hasFailed ? 'no match' : 'search'}: ${printable(this.#query)}) `;
  }

  get line(): string {
    return this.#lines[this.#at] ?? this.draft;
  }

  /** Returns false for a key that ends the search. */
  press(text: string | undefined, key: Key): boolean {
    if (key.ctrl && key.name === 'r') this.#find(this.#at + 1);
    else if (key.name === 'backspace') {
      this.#query = [...this.#query].slice(0, -1).join('');
      this.#find(0);
    } else if (text !== undefined && !key.meta && !/\p{Cc}/u.test(text)) {
      this.#query += text;
      this.#find(this.#at);
    } else return false;
    return true;
  }

  /** Moves to the first history line at or after index `from` that contains the query, ignoring case. */
  #find(from: number): void {
    const query = this.#query.toLowerCase();
    const found = this.#lines.findIndex((line, at) => at >= from && line.toLowerCase().includes(query));
    this.#hasFailed = found < 0;
    if (found >= 0) this.#at = found;
  }
}
