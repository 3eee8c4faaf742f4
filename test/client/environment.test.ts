/** What `connect` and the options for Redis clients make of empty and misplaced settings. */
import { afterEach, expect, it, vi } from 'vitest';
import { type Addresses, type ConnectOptions, resolveCluster } from '../../src/client/db/connect.js';

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

function resolve(variables: Record<string, string>, addresses?: Addresses, options: ConnectOptions = {}) {
  const warnings: string[] = [];
  vi.spyOn(process, 'emitWarning').mockImplementation((text) => void warnings.push(String(text)));
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(`DISTRIBUTED_${name}`, value);
  return { ...resolveCluster(addresses, options), warnings };
}

it('an empty token counts as none, with a warning', () => {
  const { others, warnings } = resolve({}, 'a:1', { token: '' });
  expect(others.token).toBeUndefined();
  expect(warnings).toEqual(['token is empty, so the client does not log in; if that is intended, leave it unset']);
});

it('an empty token leaves another login in force, without a warning', () => {
  expect(resolve({}, 'redis://ann:x@a:1', { token: '' })).toMatchObject({ others: { user: 'ann' }, warnings: [] });
  expect(resolve({ USER: '', TOKEN: 'ann:x' })).toMatchObject({ others: { token: 'ann:x' }, warnings: [] });
});

it.each([
  [{ TOKEN: '' }, {}, /^DISTRIBUTED_TOKEN is empty, so the client does not log in/],
  [{ USER: '', PASSWORD: 'x' }, {}, /^DISTRIBUTED_USER is empty, so the client does not log in/],
  [{ TLS_CA: '', TLS_KEY: '' }, {}, /^DISTRIBUTED_TLS_CA, DISTRIBUTED_TLS_KEY are empty, so TLS is off/],
  [{ TLS_CA: '' }, { tls: {} }, /so the client trusts the CAs that Node.js knows/],
  [{ TLS_CERT: '' }, { tls: {} }, /so the client presents no certificate/],
])('warns of %j, unless it is given addresses', (variables, options, warning) => {
  expect(resolve(variables, undefined, options).warnings).toEqual([expect.stringMatching(warning)]);
  expect(resolve(variables, 'a:1', options).warnings).toEqual([]);
});

it.each<Record<string, string>>([
  { AT: '' },
  { AT: 'db1:1', ADDRESSES: 'db2:1' },
  { ADDRESSES: '', PEERS: '' },
])('does not warn of %j', (variables) => expect(resolve(variables).warnings).toEqual([]));

it.each(['redis://ann:secret@db1:8081', 'db1:8081'])('takes DISTRIBUTED_AT=%s, unless it has addresses', (list) => {
  expect(resolve({ AT: list, PEERS: '1=db2:1' }).nodes).toEqual([{ host: 'db1', port: 8081 }]);
  expect(resolve({ AT: list }, 'a:1').nodes).toEqual([{ host: 'a', port: 1 }]);
});
