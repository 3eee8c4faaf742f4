/** Switches on the data version that is not complete yet, and that a leader therefore does not activate. */
import { afterAll, beforeAll } from 'vitest';
import { REDIS_7_4_VERSION } from '../../src/protocol/data-versions.js';
import { versions } from '../../src/store/store.js';

/** For the stores and simulated nodes of the calling test file. */
export function useUnfinishedVersion(): void {
  const { newest } = versions;
  beforeAll(() => void Object.assign(versions, { newest: REDIS_7_4_VERSION }));
  afterAll(() => void Object.assign(versions, { newest }));
}

const store = new URL('../../dist/store/store.js', import.meta.url);

/** The `nodeArgs` of a real process. */
export const unfinishedVersionArgs = [
  '--import',
  `data:text/javascript,import { versions } from '${store}'; versions.newest = ${REDIS_7_4_VERSION}`,
];
