/** Cost incurred outside the interpreter, such as a table's growth. The running script is charged soon after. */

interface Payer {
  /** Counts steps, and ends a script that has passed a limit of steps or of memory. */
  settle(steps: number): void;
}

/** Deferred cost above these limits is charged at once, as one library call may read thousands of long arguments. */
const maxDeferredCost = 50_000;
const maxBytesRead = 4 * 1024 ** 2;

let deferredCost = 0;
let bytesRead = 0;
let payer: Payer | undefined;

/** Runs `script` and charges its deferred cost to `budget`. Meanwhile `addCost` and `read` may abort the script. */
export function paidBy<T>(budget: Payer, script: () => T): T {
  payer = budget;
  try {
    return script();
  } finally {
    payer = undefined;
  }
}

function settle(): void {
  bytesRead = 0;
  payer?.settle(takeDeferredCost());
}

export function addCost(steps: number): void {
  deferredCost += steps;
  if (deferredCost > maxDeferredCost) settle();
}

export function takeDeferredCost(): number {
  const steps = deferredCost;
  deferredCost = 0;
  return steps;
}

/**
 * Counts unread concatenations by length. V8 concatenates lazily and copies on first read, without exposing which
 * strings are still unflattened.
 */
const unflattenedByLength = new Map<number, number>();
/** Below this length, the cost of the copy is included in the steps for concatenation. */
const minTrackedLength = 256;

export function noteJoined(length: number): void {
  if (length < minTrackedLength) return;
  addCost(6);
  unflattenedByLength.set(length, (unflattenedByLength.get(length) ?? 0) + 1);
}

/** Call before reading a string's characters, to charge for flattening it. Returns the string. */
export function read(text: string): string {
  if (text.length < minTrackedLength) return text;
  // Even a string that is already charged for may allocate its memory only now.
  bytesRead += text.length;
  if (bytesRead > maxBytesRead) settle();
  const count = unflattenedByLength.get(text.length);
  if (!count) return text;
  unflattenedByLength.set(text.length, count - 1);
  addCost(text.length >> 4);
  return text;
}

/** Resets the deferred cost, so that a script is not charged for earlier ones. */
export function forgetCost(): void {
  deferredCost = bytesRead = 0;
  if (unflattenedByLength.size > 0) unflattenedByLength.clear();
}
