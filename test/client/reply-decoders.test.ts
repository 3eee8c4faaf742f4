import { expect, it } from 'vitest';
import { parseAnswer } from '../../src/client/core/reply.js';
import {
  changePageOf,
  claimOf,
  keyPageOf,
  rangePageOf,
  retryStepOf,
  streamRowsOf,
} from '../../src/client/core/reply-decoders.js';

it.each([
  ['{"revision":1,"entries":[["a",null,1]],"next":null}', '{"revision":1,"keys":[],"next":null}', rangePageOf],
  ['{"revision":1,"keys":[],"next":null}', '{"keys":[],"next":null}', keyPageOf],
  ['{"revision":0,"changes":[]}', '{"revision":0,"changes":null}', changePageOf],
  ['[]', '"1-0"', streamRowsOf],
  ['["0-0",[],[]]', '["0-0",[]]', claimOf],
  ['[0]', '[]', retryStepOf],
] as const)('a decoder accepts %s, but not %s', (valid, invalid, decode) => {
  const answer = parseAnswer(Buffer.from(valid));
  expect(decode(answer)).toBe(answer);
  for (const line of [invalid, '(nil)', 'OK'])
    expect(() => decode(parseAnswer(Buffer.from(line)))).toThrow(expect.objectContaining({ code: 'protocol' }));
});
