/** The decoder for the replies of the Redis that `distributed import` reads. */
import { expect, it } from 'vitest';
import { Failure, ReplyDecoder } from '../../src/shared/protocol/resp-client.js';

const text = '+OK\r\n*4\r\n*0\r\n*2\r\n$4\r\n\r\n*1\r\n*1\r\n:-2\r\n$-1\r\n$0\r\n\r\n-ERR no\r\n*-1\r\n$2\r\nab\r\n';
const replies = ['OK', [[], ['\r\n*1', [-2]], null, ''], new Failure('ERR no'), null, 'ab'];

function decoded(pieces: readonly string[]) {
  const decoder = new ReplyDecoder();
  return pieces.flatMap((piece) => decoder.push(piece));
}

it('decodes replies byte by byte, and split at every position', () => {
  expect(decoded([...text])).toEqual(replies);
  for (let at = 0; at <= text.length; at++) expect(decoded([text.slice(0, at), text.slice(at)])).toEqual(replies);
});

it('refuses another protocol', () => {
  expect(decoded(['HTTP/1.1 400'])).toEqual([undefined]);
});
