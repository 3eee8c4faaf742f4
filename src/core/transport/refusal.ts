/**
 * Encodes and decodes refusals, which tell a peer why this node rejects its link.
 *
 * `reason` is text for operators, and may change in any version. Code must rely only on `isTemporary`. After a
 * temporary refusal, the refused node retries. After a permanent refusal, the node checks whether it is still a cluster
 * member. On the wire, `isTemporary` follows the reason, and is omitted if false.
 */
import { encodeControl, type Fields } from './control.js';

export interface Refusal {
  /** A one-line explanation for the operator. */
  readonly reason: string;
  /** Whether the refusal will end without intervention. If so, a warning is logged only if the link stays down. */
  readonly isTemporary: boolean;
}

export const refuse = (reason: string): Refusal => ({ reason, isTemporary: false });
export const refuseForNow = (reason: string): Refusal => ({ reason, isTemporary: true });

/** Maximum length of a refusal's reason. Longer reasons are truncated. */
const MAX_REASON_CHARS = 500;

/** Encodes the control part of a refusal: the reason as one printable line, and the flag if it is set. */
export function encodeRefusal({ reason, isTemporary }: Refusal): Uint8Array {
  const line = reason.replace(/[\x00-\x1f\x7f]+/g, ' ') || 'no reason given';
  const wireReason = line.slice(0, MAX_REASON_CHARS);
  return encodeControl(isTemporary ? [wireReason, true] : [wireReason]);
}

export function readRefusal(fields: Fields): Refusal {
  return { reason: fields.text(MAX_REASON_CHARS), isTemporary: fields.more && fields.boolean() };
}
