/** The parser of the frames that a client sends on a shared socket. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { FrameParser } from '../../../src/shared/protocol/connections/multiplex.js';

/** Returns the heads, each followed by its input, and `invalid` after a refusal. */
function parse(chunks: readonly Uint8Array[]): string {
  let text = '';
  const parser = new FrameParser({
    head(...numbers) {
      text += `<${numbers}>`;
      return true;
    },
    input(bytes) {
      text += Buffer.from(bytes).toString('latin1');
    },
  });
  return chunks.every((chunk) => parser.push(chunk)) ? text : `${text}invalid`;
}

const splits = (bytes: Buffer): Uint8Array[][] => [
  [...bytes].map((byte) => Uint8Array.of(byte)),
  ...Array.from({ length: bytes.length + 1 }, (_, at) => [bytes.subarray(0, at), bytes.subarray(at)]),
];

it.each([
  ['1 5\nPING\n12 3 70000\n1 21 0\n', '<1,5,0>PING\n<12,3,70000>1 2<1,0,0>'],
  ['1 1\n\xff2 2\n\n', '<1,1,0>\xff<2,2,0>\n'],
  ['999999999999999 0\n', '<999999999999999,0,0>'],
  ...['\n', '1\n', '1 \n', ' 1 1\n', '1  1\n', '1 1 1 1\n', '1 -1\n', '1 1\r\n', 'PING\n', '1 1000000000000000\n'].map(
    (head) => [`1 1\na${head}`, '<1,1,0>ainvalid'],
  ),
])('parses %j alike wherever it is split', (input, expected) => {
  for (const chunks of splits(Buffer.from(input, 'latin1'))) expect(parse(chunks)).toBe(expected);
});

it('parses random bytes alike wherever they are split', () => {
  const byte = fc.oneof({ weight: 9, arbitrary: fc.constantFrom(...Buffer.from('0112 \n')) }, fc.nat(255));
  fc.assert(
    fc.property(fc.array(byte, { maxLength: 40 }), (values) => {
      const bytes = Buffer.from([...Buffer.from('1 '), ...values]);
      expect(new Set(splits(bytes).map(parse)).size).toBe(1);
    }),
  );
});
