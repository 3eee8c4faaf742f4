/** What operators are told about `--max-data-version` (src/core/replica/membership/versions.ts). */

/** The part of a member's STATUS that shows its `--max-data-version`. */
interface VersionReport {
  readonly id: number;
  readonly version: { readonly active: number; readonly max?: number | undefined };
}

const howToEndHold = 'to end the hold, restart each held member without that option';

export const lateHoldMessage = (id: number, max: number, active: number): string =>
  `node ${id} has --max-data-version ${max}, but the cluster is already at data version ${active}, ` +
  `so it cannot be rolled back to ${max}`;

/** Describes which members hold back the data version. Empty if none does. */
export function describeHolds(members: readonly VersionReport[]): string[] {
  const holds = members.flatMap(({ id, version }) => (version.max === undefined ? [] : { id, max: version.max }));
  if (holds.length === 0) return [];
  const active = Math.max(...members.map(({ version }) => version.active));
  const heldAt = Math.max(active, Math.min(...holds.map(({ max }) => max)));
  const nodes = `${holds.length === 1 ? 'node' : 'nodes'} ${holds.map(({ id }) => id).join(', ')}`;
  return [
    `the data version is held at ${heldAt} by --max-data-version on ${nodes}; ${howToEndHold}`,
    ...holds.filter(({ max }) => max < active).map(({ id, max }) => lateHoldMessage(id, max, active)),
  ];
}
