/** Packed replies travel between members of different releases, and are in their logs. */
import { expect, it } from 'vitest';
import { pack, unpack } from '../../../src/execution/commands/replies/packed.js';
import { Failure, ScriptFailure } from '../../../src/execution/commands/replies/reply.js';

it('keeps the reply kind numbers that released versions use', () => {
  const released = [
    'Elements',
    'FailureAfterEffects',
    'Failure',
    'NestedFields',
    'Fields',
    'VerbatimText',
    'Push',
    'Ready',
    'ReadyLine',
    'MultipleReplies',
    'Status',
    'Resp3Scalar',
    'Pairs',
  ];
  expect(released.map((_, kind) => unpack({ kind, fields: [] })!.constructor.name)).toEqual(released);
  expect(pack(new ScriptFailure('no'))).toEqual(pack(new Failure('no')));
});
