/** Parses human-readable sizes. */

export const bytesByUnit: Readonly<Record<string, number>> = {
  '': 1,
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  kib: 1024,
  mib: 1024 ** 2,
  gib: 1024 ** 3,
};

/** The bytes of a size such as 1000000, 512MiB or 2GiB; NaN for another text. */
export function parseSize(text: string): number {
  const match = /^(\d{1,15}(?:\.\d{1,3})?)(|b|[kmg]i?b)$/i.exec(text);
  return match ? Math.floor(Number(match[1]) * bytesByUnit[match[2]!.toLowerCase()]!) : Number.NaN;
}
