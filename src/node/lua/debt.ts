/** Steps of work that knows no machine, such as a table's growth. The script that runs pays them soon after. */

let debt = 0;

export function owe(steps: number): void {
  debt += steps;
}

export function takeDebt(): number {
  const steps = debt;
  debt = 0;
  return steps;
}

/**
 * JavaScript joins strings without copying them, and copies the whole when it is first read. It does not tell which
 * strings wait for that, so this counts them by their length.
 */
const unread = new Map<number, number>();
/** The copy of a shorter string is part of the steps for joining. */
const long = 256;

export function noteJoined(length: number): void {
  if (length < long) return;
  owe(6);
  unread.set(length, (unread.get(length) ?? 0) + 1);
}

/** Returns a text whose characters are about to be read. */
export function read(text: string): string {
  const count = text.length < long ? 0 : unread.get(text.length);
  if (!count) return text;
  unread.set(text.length, count - 1);
  owe(text.length >> 4);
  return text;
}

/** A script pays nothing for those before it. */
export function forgetDebt(): void {
  debt = 0;
  if (unread.size > 0) unread.clear();
}
