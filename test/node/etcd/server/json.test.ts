import fc from 'fast-check';
import { expect, it } from 'vitest';
import { toJson } from '../../../../src/node/etcd/json.js';
import { jsonPieces, maxWholeBytes } from '../../../../src/node/etcd/json-stream.js';
import { encode, types } from '../../../../src/node/etcd/messages.js';

const bytes = fc.constantFrom(0, 1, 200, 40_000, maxWholeBytes, 150_000).map((length) => Buffer.alloc(length, 251));
const keyValue = fc.record({ key: bytes, value: bytes, version: fc.nat(2), lease: fc.constantFrom(0, -1, 2 ** 53) });
const list = <T>(element: fc.Arbitrary<T>) => fc.array(element, { maxLength: 4 });
const header = fc.record({ revision: fc.nat() }, { requiredKeys: [] });
const range = fc.record({ header, kvs: list(keyValue), more: fc.boolean(), count: fc.nat(1) }, { requiredKeys: [] });
const operation = fc.oneof(
  fc.record({ response_range: range }),
  fc.record({ response_put: fc.record({ prev_kv: keyValue }, { requiredKeys: [] }) }),
);
const event = fc.record({ type: fc.nat(1), kv: keyValue, prev_kv: keyValue });

it.each([
  ['RangeResponse', range],
  ['TxnResponse', fc.record({ header, succeeded: fc.boolean(), responses: list(operation) })],
  ['WatchResponse', fc.record({ header, events: list(event) })],
  [
    'LeaseTimeToLiveResponse',
    fc.record({ header, TTL: fc.nat(1), keys: list(bytes.filter(({ length }) => length > 0)) }),
  ],
] as const)('the JSON of a %s is the same in pieces as at once', (name, message) => {
  const type = types[name];
  const agree = (parts: object[], pieceBytes: number): void => {
    // Only the last part of a reply has single fields.
    const lists = parts.slice(1).map((part) => Object.entries(part).filter(([, value]) => Array.isArray(value)));
    const whole = Buffer.concat([...lists.map(Object.fromEntries), parts[0]!].map((part) => encode(type, part)));
    const pieces: Uint8Array[] = [];
    for (let at = 0; at < whole.length; at += pieceBytes) pieces.push(whole.subarray(at, at + pieceBytes));
    const json = Buffer.concat([...jsonPieces(type, pieces, '[', ']')]).toString();
    expect(JSON.parse(json)).toEqual([JSON.parse(toJson(type, [whole]))]);
  };
  const parts = fc.array<object>(message, { minLength: 1, maxLength: 2 });
  fc.assert(fc.property(parts, fc.constantFrom(7, 5_000, 1e7), agree), { numRuns: 40 });
});
