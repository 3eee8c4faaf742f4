/** Replies that share a code on the wire. */
import { expect, it } from 'vitest';
import { isErrorReply, parseError } from '../../src/client/error-reply.js';
import { messages } from '../../src/shared/protocol/commands.js';

it('assigns subcodes to exactly the listed protocol errors', () => {
  const subcodes = Object.entries(messages)
    .filter(([, line]) => isErrorReply(line))
    .map(([name, line]) => [name, parseError(line).subcode])
    .filter(([, subcode]) => subcode !== undefined);
  expect(Object.fromEntries(subcodes)).toEqual({
    lineTooLong: 'closing',
    replyLost: 'not-kept',
    inputLost: 'closing',
    notLoggedIn: 'no-login',
  });
});
