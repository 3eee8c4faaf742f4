/** Erasing with TERM=dumb, where readline would add the erasing keys to the line. */
import type { Interface, Key } from 'node:readline';
import { widthOf } from './display/layout.js';

export const isDumb = (): boolean => process.env.TERM === 'dumb';

/** What Backspace, Ctrl-H, Ctrl-W and Ctrl-U erase. */
const erasers: Readonly<Record<string, RegExp>> = { '\x7f': /.$/su, '\b': /.$/su, '\x17': /\S*\s*$/, '\x15': /.*/s };

/** Call this after readline has taken the key. Returns what to write to the screen. */
export function eraseIfDumb(readline: Interface, { sequence = '' }: Key): string {
  if (!isDumb() || !/^[^\P{Cc}\t]$/u.test(sequence) || !readline.line.endsWith(sequence)) return '';
  const typed = readline.line.slice(0, -1);
  const line = typed.replace(erasers[sequence] ?? '', '');
  Object.assign(readline, { line, cursor: line.length });
  // Readline has echoed the key, so a Ctrl-H has moved the cursor already.
  return (sequence === '\b' ? ' ' : '') + '\b \b'.repeat(widthOf(typed.slice(line.length)));
}
