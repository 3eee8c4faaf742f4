/**
 * Tells pasted text from typed keys, so that nothing in a paste edits or completes the line.
 *
 * A terminal in bracketed paste mode marks both ends of a paste. Other terminals send it like keys, in chunks of any
 * size, and only its speed gives it away: a Tab is a key if there is a pause before and after it, and text otherwise.
 */
import type { Key } from 'node:readline';

export const bracketedPasteOn = '\x1b[?2004h';
export const bracketedPasteOff = '\x1b[?2004l';
const pasteStart = '\x1b[200~';
const pasteEnd = '\x1b[201~';

/** People leave more time than this between two keys. */
export const minKeyGapMs = 20;
/** Ctrl-C after this much silence is a key even within a paste, whose end mark may have been lost. */
const stalledPasteMs = 1_000;

export interface PasteHandlers {
  /** A key, or a character of a paste without marks. Every end of a line arrives as Return. */
  key(text: string | undefined, key: Key): void;
  /** Pasted text within one line. It may contain tabs and other control characters. */
  text(text: string): void;
}

export class PasteFilter {
  /** Whether a marked paste has begun and not ended. */
  isPasting = false;
  readonly #handlers: PasteHandlers;
  /** When the last chunk of input was handled; undefined during a chunk, whose keys have no pause between them. */
  #idleSinceMs: number | undefined = Number.NEGATIVE_INFINITY;
  #isAfterReturn = false;
  /** Set while a Tab waits for the pause after it. */
  #tabTimer: NodeJS.Timeout | undefined;

  constructor(handlers: PasteHandlers) {
    this.#handlers = handlers;
  }

  /** Takes a `keypress` event. */
  press(text: string | undefined, key: Key): void {
    const gapMs = this.#measurePause();
    const sequence = key.sequence ?? '';
    if (this.#tabTimer) {
      this.close();
      this.#handlers.text('\t');
    }
    if (sequence === '\x03' && gapMs > stalledPasteMs) this.isPasting = false;
    if (sequence.endsWith(pasteStart) || sequence.endsWith(pasteEnd)) this.#onMark(sequence);
    else if (sequence === '\r' || sequence === '\n') this.#onLineEnd(sequence);
    else if (this.isPasting || (sequence === '\t' && gapMs < minKeyGapMs)) this.#handlers.text(sequence);
    else if (sequence === '\t') this.#holdTab(key);
    else this.#handlers.key(text, key);
    this.#isAfterReturn = sequence === '\r';
  }

  /** Drops a Tab that waits. */
  close(): void {
    clearTimeout(this.#tabTimer);
    this.#tabTimer = undefined;
  }

  #measurePause(): number {
    const idleSinceMs = this.#idleSinceMs;
    if (idleSinceMs === undefined) return 0;
    this.#idleSinceMs = undefined;
    queueMicrotask(() => {
      this.#idleSinceMs = performance.now();
    });
    return performance.now() - idleSinceMs;
  }

  #onMark(sequence: string): void {
    // An escape character at the end of a paste is decoded together with the mark.
    if (this.isPasting && sequence.length > pasteEnd.length) this.#handlers.text(sequence.slice(0, -pasteEnd.length));
    this.isPasting = sequence.endsWith(pasteStart);
  }

  /** Readline would take CR LF for two lines if the LF is late, which adds a newline to an open value. */
  #onLineEnd(sequence: string): void {
    if (sequence === '\r' || !this.#isAfterReturn) this.#handlers.key('\r', { sequence: '\r', name: 'return' });
  }

  #holdTab(key: Key): void {
    const release = (): void => {
      if (this.#tabTimer !== timer) return;
      this.#tabTimer = undefined;
      this.#handlers.key('\t', key);
    };
    // Timers run before input is read, so first let the event loop read what arrived while this process was busy.
    const timer = setTimeout(() => setImmediate(release), minKeyGapMs);
    this.#tabTimer = timer;
  }
}
