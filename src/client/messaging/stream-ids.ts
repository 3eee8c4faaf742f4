/** The ids of stream entries. */

const numberOf = (id: string): bigint => id.split('-').reduce((sum, part) => (sum << 64n) + BigInt(part), 0n);

export const isAfter = (id: string, other: string): boolean => numberOf(id) > numberOf(other);

export const isId = (text: string): boolean => /^\d+-\d+$/.test(text);
