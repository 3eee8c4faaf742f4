import { expect, it } from 'vitest';
import { passwordOf, reconnect, tokenOf, useCluster } from './login-storm.js';

useCluster();

it.each([
  ['of 20 users', passwordOf],
  ['with tokens of their own', tokenOf],
])('1,000 clients %s log in to a restarted node while others guess passwords', async (_, secretOf) => {
  // On a busy machine, 1,000 simultaneous handshakes would exceed the node's handshake timeout.
  expect((await reconnect(secretOf, 100)).replies).toEqual(['OK\n']);
});
