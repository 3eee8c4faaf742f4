/** The version of the program, called its release to tell it from the data version. */

/** Must match package.json, which a bundled node cannot read. */
export const RELEASE = '0.15.0';

/** The oldest release that may run in one cluster with this program. */
const OLDEST_PEER_RELEASE = '0.13';

export const isSupportedPeer = (release: string): boolean =>
  release.localeCompare(OLDEST_PEER_RELEASE, 'en', { numeric: true }) >= 0;

export const upgradePath = `upgrade all members to ${OLDEST_PEER_RELEASE} first, or stop them all before the upgrade`;

/** Returns a warning for operators if these members run different releases. */
export function mixedReleases(
  members: readonly { readonly id: number; readonly release: string }[],
): string | undefined {
  if (new Set(members.map(({ release }) => release)).size <= 1) return undefined;
  const each = members.map(({ id, release }) => `node ${id}: ${release}`);
  return `the members run different releases (${each.join(', ')}); upgrade the older ones, one at a time`;
}
