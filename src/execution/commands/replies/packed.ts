/** Serializes replies for transfer between threads and members, where objects lose their classes. */
import {
  CodedFailure,
  Elements,
  Failure,
  FailureAfterEffects,
  Fields,
  LongReply,
  MultipleReplies,
  NestedFields,
  Pairs,
  Push,
  Ready,
  ReadyLine,
  type Reply,
  Resp3Scalar,
  Status,
  VerbatimText,
} from './reply.js';

/** Subclasses precede their base classes. The indexes are stored in batches and rounds, so never reorder them. */
const classes = [
  Elements,
  FailureAfterEffects,
  Failure,
  NestedFields,
  Fields,
  VerbatimText,
  Push,
  Ready,
  ReadyLine,
  MultipleReplies,
  Status,
  Resp3Scalar,
  Pairs,
];

interface PackedObject {
  readonly kind: number;
  readonly fields: readonly (readonly [name: string, value: Packed])[];
}

export type Packed = null | number | bigint | string | PackedObject | readonly Packed[];

/** A reply sent between threads. Unlike a reply in a batch, it may be a `LongReply`, or a failure with its code. */
export type ThreadReply = Packed | Pick<LongReply, 'chunks' | 'lengths'> | Pick<CodedFailure, 'lineCode' | 'text'>;

export function fromThreadReply(reply: ThreadReply): Reply {
  if (typeof reply !== 'object' || !reply) return reply;
  if ('chunks' in reply) return new LongReply(reply.chunks, reply.lengths);
  return 'lineCode' in reply ? new CodedFailure(reply.lineCode, reply.text) : unpack(reply);
}

export function pack(reply: Reply): Packed {
  if (reply === null || typeof reply !== 'object') return reply;
  if (Array.isArray(reply)) return reply.map(pack);
  const kind = classes.findIndex((one) => reply instanceof one);
  return { kind, fields: Object.entries(reply).map(([name, value]) => [name, pack(value as Reply)]) };
}

/** Counts the values that `pack` would produce, much more cheaply than packing. */
export function packedValues(reply: Reply): number {
  if (reply === null || typeof reply !== 'object') return 1;
  if (Array.isArray(reply)) return reply.reduce<number>((sum, one) => sum + packedValues(one), 1);
  return Object.values(reply).reduce<number>((sum, one) => sum + 2 + packedValues(one), 2);
}

export function unpack(packed: Packed): Reply {
  if (packed === null || typeof packed !== 'object') return packed;
  if (!('kind' in packed)) return packed.map(unpack);
  const fields = Object.fromEntries(packed.fields.map(([name, value]) => [name, unpack(value)]));
  return Object.setPrototypeOf(fields, classes[packed.kind]!.prototype) as Reply;
}
