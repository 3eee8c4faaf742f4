/**
 * The line that the user types. Readline edits it. This file adds the history search, completion that may need the
 * network, dim hints behind the cursor, and output above the line.
 *
 * Invariants:
 * - Hints are on the screen only while the cursor is at the end of the line, and are erased before the next key has an
 *   effect. So they never stay in the scrollback.
 * - Pasted text (paste.ts) is inserted at the cursor, and has no other effect.
 * - No key waits for a completion. A completion that arrives after another key is dropped.
 */
import { createInterface, type Interface, type Key } from 'node:readline';
import type { ReadStream, WriteStream } from 'node:tty';
import { padded, widest, widthOf } from '../display/layout.js';
import { coloured } from '../display/style.js';
import { eraseIfDumb, isDumb } from '../dumb-terminal.js';
import type { Completions } from './completion.js';
import { bracketedPasteOff, bracketedPasteOn, PasteFilter } from './paste.js';
import { HistorySearch } from './search.js';

export interface EditorHandlers {
  /** The line has U+FFFD in place of pasted control characters, and of invalid UTF-8. */
  line(text: string): void;
  /** `interrupt`, `suspend` and `end` handle Ctrl-C, Ctrl-Z and Ctrl-D. */
  interrupt(): void;
  suspend(): void;
  end(): void;
  /** Called when the terminal is gone. */
  hangUp(): void;
  /** Handles Tab: returns the last word of `text` and its completions. */
  complete(text: string): readonly [word: string, found: Completions | Promise<Completions>];
  /** Returns the hint after the cursor, and candidates for the right margin (the first that fits is shown). */
  hints(line: string): readonly [behind: string, margin: readonly string[]];
}

const eraseLine = '\x1b[K';
const eraseBelow = '\x1b[J';
/** Control characters other than the tab. On the screen, they would control the terminal. */
const controls = /[^\P{Cc}\t]/gu;

export class LineEditor {
  /** The history of the arrow keys and of Ctrl-R, newest first. Readline adds to this array. */
  readonly history: string[];
  readonly #input: ReadStream;
  readonly #output: WriteStream;
  readonly #handlers: EditorHandlers;
  readonly #readline: Interface;
  /** Readline's own handler of keys. */
  readonly #readlineKeyHandler: (text: string | undefined, key: Key) => void;
  readonly #paste = new PasteFilter({
    key: (text, key) => this.#onKey(text, key),
    text: (text) => this.#onPastedText(text),
  });
  #prompt = '';
  /** The prompt that stays in the scrollback. */
  #finalPrompt = '';
  /** Whether a prompt is showing. False from when the user submits a line until the next prompt. */
  #isPrompting = false;
  #search: HistorySearch | undefined;
  #keyCount = 0;
  #hasHints = false;
  #areHintsScheduled = false;

  constructor(input: ReadStream, output: WriteStream, history: string[], handlers: EditorHandlers) {
    this.history = history;
    this.#input = input;
    this.#output = output;
    this.#handlers = handlers;
    // Readline stops reading keys until its completer returns, so complete in the background.
    const completer = (text: string): [string[], string] => {
      void this.#complete(text);
      return [[], ''];
    };
    const options = { terminal: true, history, historySize: 1_000, removeHistoryDuplicates: true, completer };
    this.#readline = createInterface({ input, output, ...options })
      .on('line', (line) => {
        this.#isPrompting = false;
        handlers.line(line);
      })
      .on('SIGINT', handlers.interrupt)
      .on('SIGTSTP', handlers.suspend)
      .on('close', handlers.hangUp);
    this.#readlineKeyHandler = input.listeners('keypress').at(-1) as (text: string | undefined, key: Key) => void;
    input.off('keypress', this.#readlineKeyHandler).on('keypress', this.#onKeypress);
    this.#markPastes(true);
    process.on('exit', this.#onExit);
  }

  /** Whether more input has begun to arrive: part of a line, or of a paste. */
  get hasInput(): boolean {
    return this.line !== '' || this.#paste.isPasting;
  }

  get line(): string {
    return this.#readline.line;
  }

  get width(): number {
    return this.#output.columns || 80;
  }

  /** Shows the prompt, or replaces the one that is shown. `finalText` replaces it when the user submits the line. */
  prompt(text: string, finalText = text): void {
    this.#prompt = text;
    this.#finalPrompt = finalText;
    this.#isPrompting = true;
    this.#redraw();
  }

  /** Prints lines above the line that the user is typing. */
  print(lines: readonly string[]): void {
    const { rows } = this.#readline.getCursorPos();
    const cursorUp = this.#isPrompting && rows > 0 ? `\x1b[${rows}A` : '';
    // End with one newline per wrapped input row, because readline moves up that far before it redraws the input.
    this.#output.write(`${cursorUp}\r${eraseBelow}${lines.join('\n')}\n${cursorUp && '\n'.repeat(rows)}`);
    if (this.#isPrompting) this.#redraw();
  }

  /** Drops what the user has typed, and leaves `mark` in its place. */
  drop(mark: string): void {
    this.#setLine('');
    if (this.#isPrompting) this.#readline.prompt(true);
    this.leaveLine(mark);
  }

  /** Ends the row with `mark`. The next prompt begins below it. */
  leaveLine(mark: string): void {
    this.#isPrompting = false;
    this.#output.write(`${mark}\n`);
  }

  /** Ends the row of the prompt, if one is showing. */
  endPrompt(): void {
    this.#eraseHints();
    if (this.#isPrompting) this.leaveLine('');
  }

  /** Takes the terminal, or gives it back in the mode that a shell expects. */
  setActive(isActive: boolean): void {
    // Leave raw mode first: Node.js skips a change to the mode that it last set, even if a shell has changed it.
    this.#input.setRawMode(false);
    if (isActive) this.#input.setRawMode(true);
    this.#markPastes(isActive);
  }

  close(): void {
    this.#eraseHints();
    this.#isPrompting = false;
    this.#paste.close();
    this.#markPastes(false);
    process.off('exit', this.#onExit);
    this.#input.off('keypress', this.#onKeypress);
    this.#readline.close();
  }

  readonly #onExit = (): void => this.#markPastes(false);

  #markPastes(isOn: boolean): void {
    if (!isDumb()) this.#output.write(isOn ? bracketedPasteOn : bracketedPasteOff);
  }

  #setLine(line: string, cursor = line.length): void {
    Object.assign(this.#readline, { line, cursor });
  }

  #redraw(): void {
    this.#readline.setPrompt(this.#search ? coloured('dim', this.#search.prompt) : this.#prompt);
    this.#readline.prompt(true);
    this.#drawHints();
  }

  readonly #onKeypress = (text: string | undefined, key: Key): void => this.#paste.press(text, key);

  #onPastedText(pasted: string): void {
    const text = pasted.replace(controls, '\ufffd');
    // Readline takes a key without a name for text.
    this.#onKey(text, { sequence: text });
  }

  #onKey(text: string | undefined, key: Key): void {
    this.#keyCount++;
    this.#eraseHints();
    if (!this.#handleSearchKey(text, key)) this.#edit(text, key);
    // Draw the hints once per paste, not once per key.
    if (this.#areHintsScheduled) return;
    this.#areHintsScheduled = true;
    setImmediate(() => {
      this.#areHintsScheduled = false;
      this.#drawHints();
    });
  }

  #edit(text: string | undefined, key: Key): void {
    const { line, cursor } = this.#readline;
    const isText = text !== undefined && !key.meta && key.name !== 'tab' && text.search(controls) < 0;
    if (key.name === 'return') this.#showFinalPrompt();
    // On Ctrl-D readline would close, and so ignore Ctrl-C while the last commands run.
    if (key.ctrl && key.name === 'd' && line === '') this.#handlers.end();
    // Readline appends the characters of a chunk wherever the cursor is, and ends a line at a Unicode separator.
    else if (isText && (cursor < line.length || /[\u2028\u2029]/.test(text))) {
      this.#setLine(line.slice(0, cursor) + text + line.slice(cursor), cursor + text.length);
      if (this.#isPrompting) this.#readline.prompt(true);
    } else this.#readlineKeyHandler(text, key);
    if (isDumb()) this.#output.write(eraseIfDumb(this.#readline, key));
  }

  #showFinalPrompt(): void {
    if (!this.#isPrompting || this.#finalPrompt === this.#prompt || isDumb()) return;
    this.#readline.setPrompt(this.#finalPrompt);
    this.#readline.prompt(true);
  }

  /** Whether the key belongs to the history search. Any other key ends a search, and then edits the line found. */
  #handleSearchKey(text: string | undefined, key: Key): boolean {
    const search = this.#search;
    const isCancel = key.ctrl === true && (key.name === 'g' || key.name === 'c');
    if (search) {
      if (!search.press(text, key)) this.#search = undefined;
      this.#setLine(isCancel ? search.draft : search.line);
    } else if (key.ctrl && key.name === 'r' && this.#isPrompting)
      this.#search = new HistorySearch(this.history, this.line);
    else return false;
    this.#redraw();
    this.#eraseHints();
    return this.#search !== undefined || isCancel || key.name === 'escape' || key.name === 'tab';
  }

  async #complete(text: string): Promise<void> {
    const keyCount = this.#keyCount;
    const [word, pendingCompletions] = this.#handlers.complete(text);
    const completions = pendingCompletions instanceof Promise ? await pendingCompletions : pendingCompletions;
    if (keyCount !== this.#keyCount || !this.#isPrompting) return;
    if (completions.common !== word) {
      const textBeforeCursor = text.slice(0, text.length - word.length) + completions.common;
      this.#setLine(textBeforeCursor + this.line.slice(text.length), textBeforeCursor.length);
      this.#redraw();
    } else if (completions.choices.length > 1) this.print(this.#inColumns(completions));
  }

  #inColumns({ choices, hasMore }: Completions): string[] {
    const cells = hasMore ? [...choices, '…'] : choices;
    const width = widest(cells) + 1;
    const count = Math.max(1, Math.floor(this.width / width));
    const row = (at: number) => cells.slice(at * count, (at + 1) * count).map((cell) => padded(cell, width));
    return Array.from({ length: Math.ceil(cells.length / count) }, (_, at) => row(at).join('').trimEnd());
  }

  #eraseHints(): void {
    if (this.#hasHints) this.#output.write(eraseLine);
    this.#hasHints = false;
  }

  #drawHints(): void {
    const { line, cursor } = this.#readline;
    if (!this.#isPrompting || this.#search || cursor < line.length || isDumb()) return;
    const [cursorHint, margins] = this.#handlers.hints(line);
    // The last column stays empty, because terminals differ in where the cursor is after it.
    const freeColumns = this.width - 1 - this.#readline.getCursorPos().cols;
    const leftHint =
      cursorHint.length <= freeColumns
        ? cursorHint
        : cursorHint.slice(0, Math.max(0, cursorHint.lastIndexOf(' [', freeColumns)));
    const marginHint = margins.find((text) => leftHint.length + 2 + widthOf(text) <= freeColumns);
    const hints = marginHint === undefined ? leftHint : leftHint.padEnd(freeColumns - widthOf(marginHint)) + marginHint;
    if (hints === '') return;
    // Dim even with NO_COLOR, because a hint would otherwise look like typed text.
    this.#output.write(`${eraseLine}${coloured('dim', hints)}\x1b[${widthOf(hints)}D`);
    this.#hasHints = true;
  }
}
