/**
 * The bytes of control parts. During an upgrade, members with an older version read and write them. If a test here
 * fails, those members would not understand this program. Fields may be added at the end (src/core/transport/codec.ts),
 * never changed.
 */
import { describe, expect, it } from 'vitest';
import { encodeHello, packMessage } from '../../../src/core/transport/codec.js';
import { encodeControl, type Field, Fields } from '../../../src/core/transport/control.js';
import { FrameFlag, FrameKind, FrameWriter, greeting } from '../../../src/core/transport/frame.js';
import { encodeRefusal, readRefusal, refuse, refuseForNow } from '../../../src/core/transport/refusal.js';
import type { PeerMessage } from '../../../src/core/transport/types.js';
import { plainCrc32c } from '../log/crc32c.js';
import { allMessages, helloOf, identity, Receiver, texts, writtenBy } from './support.js';

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex');

function controlOf(message: PeerMessage): string {
  const packed = packMessage(message);
  return hex(Uint8Array.prototype.slice.call(packed, packed.start, packed.end));
}

/** What arrives of one message with these fields. */
function arrives(kind: FrameKind, fields: readonly Field[], raw: Uint8Array = new Uint8Array(0)): string[] {
  const writer = new FrameWriter(plainCrc32c);
  writer.frame(kind, FrameFlag.first | FrameFlag.last, raw.length, raw.length, encodeControl(fields));
  writer.raw(raw);
  return texts(new Receiver(greeting()).push(writtenBy(writer)).delivered);
}

describe('the encoded control fields of a frame', () => {
  it('match the golden bytes for each message type', () => {
    expect(allMessages().map((message) => `${message.type} ${controlOf(message)}`)).toEqual([
      'vote 9503c3cb41f000000000000001c2',
      'vote 95cb433fffffffffffffc2cb433fffffffffffffcb433fffffffffffffc3',
      'voteResponse 9300c2c3',
      'append 950764016403',
      'append 950700010000',
      'appendResponse 9603c305000000',
      'appendResponse 9603c20002ce00011170ce80000000',
      'heartbeat 93030cccff',
      'heartbeat 94030dccffc3',
      'heartbeatResponse 93030000',
      'heartbeatResponse 9303cb433fffffffffffff07',
      'heartbeatResponse 94030100c3',
      'readIndex 920301',
      'readIndex 930302c3',
      'readIndexResponse 930301ff',
      'readIndexResponse 9303cb4200000000000000cb433fffffffffffff',
      'readIndexResponse 94030107cd012c',
      'timeoutNow 9103',
      'cleared 9303cb433fffffffffffffce80000000',
      'freeSpace 9603c3c30000ce02000000',
      'freeSpace 9703c3c3ce77359400010203',
      'state 9303cb433fffffffffffffb030313233343536373839616263646566',
      'rebuild 9203cb433fffffffffffff',
      'forward 93070100',
      'forward 9307cb433fffffffffffffce5eec45c0',
      'snapshotOffer 9807ce00011170ce73ccb89402cb4280000000000000b030313233343536373839616263646566cb4200000000000000cb4210000000000000',
      'snapshotRequest 9403010000',
      'snapshotRequest 94cb433fffffffffffffcb433fffffffffffffceffffffffcb433fffffffffffff',
      'snapshotChunk 9507094d00ce527d5351',
      'snapshotChunk 9507094dcb4270000000000000ce8ecb98e4',
      'peerRequest 930701ce5a44cabd',
      'peerResponse 9307cb433fffffffffffffce060bf19e',
      'snapshotDone 94030107c3',
      'snapshotDone 9403cb433fffffffffffffceffffffffc2',
    ]);
  });

  it('match the golden bytes for a hello and a refusal', () => {
    expect(hex(encodeHello(helloOf(3)))).toBe(
      '9b0103aa6e6f6465333a38303830c4100303030303030303030303030303030303cefffffff3c090000101',
    );
    const members = [{ id: 1, address: 'a:1', identity: identity(1) }];
    const peers = [{ id: 1, address: 'a:1' }];
    expect(hex(encodeHello(helloOf(3, { bootstrap: { clusterId: identity(9), members }, peers })))).toBe(
      '9b0103aa6e6f6465333a38303830c4100303030303030303030303030303030303cefffffff392c41009090909090909090909090909090909919301a3613a31c41001010101010101010101010101010101919201a3613a31000101',
    );
    expect(hex(encodeRefusal(refuse('no')))).toBe('91a26e6f');
    expect(hex(encodeRefusal(refuseForNow('no')))).toBe('92a26e6fc3');
  });
});

describe('a message of a newer version', () => {
  it('is decoded, ignoring unknown trailing fields', () => {
    const chunk = Uint8Array.of(1, 2, 3);
    const crc = plainCrc32c(chunk);
    const cases: [FrameKind, Field[], Uint8Array?][] = [
      [FrameKind.heartbeat, [7, 1, 2, true]],
      [FrameKind.heartbeatResponse, [7, 1, 2, true]],
      [FrameKind.readIndexResponse, [7, 1, 2, 300]],
      [FrameKind.append, [7, 1, 1, 1, 0]],
      [FrameKind.forward, [7, 1, crc], chunk],
      [FrameKind.snapshotChunk, [7, 1, 2, 0, crc], chunk],
      [FrameKind.snapshotOffer, [7, 1, crc, 2, 5, '0123456789abcdef', 100, 1], chunk],
      [FrameKind.refusal, ['no', true]],
      [FrameKind.hello, [1, 3, 'node3:8080', identity(3), 3, 9, undefined, [], 0, 1, 1, 2]],
    ];
    for (const [kind, fields, raw] of cases) {
      const known = arrives(kind, fields, raw);
      expect(known).toHaveLength(1);
      expect(arrives(kind, [...fields, 'more', [1, [2]]], raw)).toEqual(known);
    }
  });
});

describe('a refusal', () => {
  const read = (...fields: unknown[]) => readRefusal(new Fields(fields));

  it('is temporary only if its flag is set, regardless of its text', () => {
    expect(read('come back later', true)).toEqual(refuseForNow('come back later'));
    expect(read('no', false)).toEqual(refuse('no'));
  });
});
