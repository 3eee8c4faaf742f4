/** Replies that share a code on the wire. */
import { expect, it } from 'vitest';
import { isErrorReply, parseError } from '../../src/client/error-reply.js';
import { messages } from '../../src/protocol/commands.js';

it('gives a subcode to exactly these messages of the protocol', () => {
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
