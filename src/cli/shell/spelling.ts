/** Finds what a mistyped name was meant to be. */

/** The number of insertions, deletions, replacements and swaps of neighbours that turn `a` into `b`. */
export function editDistance(a: string, b: string): number {
  const rows = [Array.from({ length: b.length + 1 }, (_, j) => j)];
  for (let i = 1; i <= a.length; i++) {
    const above = rows[i - 1]!;
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      const swapped = isSwap ? rows[i - 2]![j - 2]! + 1 : Number.POSITIVE_INFINITY;
      row.push(Math.min(above[j]! + 1, row[j - 1]! + 1, above[j - 1]! + Number(a[i - 1] !== b[j - 1]), swapped));
    }
    rows.push(row);
  }
  return rows[a.length]![b.length]!;
}

/** The name that is nearest to `word`, ignoring case; the first of several. Undefined if none is near. */
export function nearestName(word: string, names: readonly string[]): string | undefined {
  // Two edits turn a short word into almost any other.
  let maxDistance = word.length < 3 ? 0 : word.length < 6 ? 1 : 2;
  let nearest: string | undefined;
  for (const name of names) {
    if (Math.abs(name.length - word.length) > maxDistance) continue;
    const distance = editDistance(word.toUpperCase(), name.toUpperCase());
    if (distance > maxDistance) continue;
    nearest = name;
    maxDistance = distance - 1;
  }
  return nearest;
}
