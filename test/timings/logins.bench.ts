import { expect, it } from 'vitest';
import { logins, reconnect } from '../cluster/login-storm.js';
import { report } from './measure.js';

it.each(logins)('1,000 clients %s reconnect with TLS', async (what, secretOf) => {
  const { replies, ms } = await reconnect(secretOf, 1_000);
  expect(replies).toEqual(['OK\n']);
  report(`1,000 clients ${what} reconnect, ms`, ms, 2_000);
});
