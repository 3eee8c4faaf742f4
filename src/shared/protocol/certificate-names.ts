/** The names in certificates by which nodes and clients are known. */

/** All names that `distributed cert` issues begin with this. */
export const OWN_PREFIX = 'distributed://';
export const NODE_PREFIX = `${OWN_PREFIX}node/`;
export const nodeUri = (id: number): string => `${NODE_PREFIX}${id}`;
export const CLIENT_PREFIX = `${OWN_PREFIX}client/`;
export const clientUri = (name: string): string => `${CLIENT_PREFIX}${encodeURIComponent(name)}`;
