/** Asks a node one question over the cluster exchange (src/shared/protocol/cluster.ts). */
import type { Env, Socket } from '../../../shared/env/env.js';
import { isUnreachable, whyClosed } from '../../../shared/env/reasons.js';
import { parseAddress } from '../../../shared/protocol/address.js';
import {
  CLUSTER_REPLY_BYTES,
  type ClusterError,
  ClusterFormatError,
  type ClusterRequest,
  type ClusterStatus,
  encodeRequest,
  type Fields,
  parseReply,
  tryStatus,
} from '../../../shared/protocol/cluster.js';
import { nodeCertificateProblem } from './certificates.js';

/** The end of the error with which a node that has no cluster answers a request for the leader. */
export const noClusterText = 'belongs to no cluster yet';

/**
 * The outcome: what the node answered, or `unreachable` with the reason why there is no answer. `isUnresponsive`:
 * nothing at all came back, not even a refusal.
 */
export type Answer =
  | { readonly kind: 'answer'; readonly fields: Fields }
  | { readonly kind: 'error'; readonly error: ClusterError }
  | { readonly kind: 'unreachable'; readonly reason: string; readonly isUnresponsive?: boolean };

/**
 * Sends one request to a node, and calls `done` once, asynchronously. Returns a function that cancels the request and
 * the callback.
 */
export function askNode(
  env: Pick<Env, 'network' | 'timers'>,
  address: string,
  request: ClusterRequest,
  timeoutMs: number,
  done: (answer: Answer) => void,
): () => void {
  const { host, port } = parseAddress(address);
  const chunks: Uint8Array[] = [];
  let length = 0;
  let isFinished = false;
  const close = (): void => {
    isFinished = true;
    timer.cancel();
    socket.destroy();
  };
  const finish = (answer: Answer): void => {
    if (isFinished) return;
    close();
    done(answer);
  };
  const fail = (reason: string, isUnresponsive = false): void =>
    finish({ kind: 'unreachable', reason: `${address}: ${reason}`, isUnresponsive });
  const timer = env.timers.after(timeoutMs, () => fail(`no answer within ${timeoutMs / 1000} s`, true));
  const socket: Socket = env.network.dial(host, port, () => {
    const fault = nodeCertificateProblem(socket.encryption, address);
    if (fault === undefined) socket.write(Buffer.from(encodeRequest(request)));
    else fail(fault);
  });
  socket.on({
    data: (bytes) => {
      chunks.push(bytes);
      length += bytes.length;
      if (length > CLUSTER_REPLY_BYTES) fail('the answer is too long');
      else if (bytes.includes(0x0a)) finish(parseAnswer(address, Buffer.concat(chunks).toString()));
    },
    end: () => fail(whyClosed(undefined)),
    drain: () => {},
    close: (error) => fail(whyClosed(error), isUnreachable(error)),
  });
  return () => {
    if (!isFinished) close();
  };
}

/** Asks a node for its status. If there is none, `failure` says why. */
export function askStatus(
  env: Pick<Env, 'network' | 'timers'>,
  address: string,
  timeoutMs: number,
  done: (status: ClusterStatus | undefined, failure: string, isUnresponsive: boolean) => void,
): () => void {
  return askNode(env, address, { request: 'status' }, timeoutMs, (answer) => {
    const status = answer.kind === 'answer' ? tryStatus(answer.fields) : undefined;
    if (answer.kind === 'unreachable') done(status, answer.reason, answer.isUnresponsive === true);
    else done(status, `${address}: no list of members`, false);
  });
}

function parseAnswer(address: string, text: string): Answer {
  const line = text.slice(0, text.indexOf('\n'));
  try {
    const reply = parseReply(line);
    return 'error' in reply ? { kind: 'error', error: reply } : { kind: 'answer', fields: reply };
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    // A node of another version, or one that cannot serve this connection, sends an error line of the client protocol.
    const problemText = line.startsWith('ERR ') ? line : `not a node of Distributed (${error.message})`;
    return { kind: 'unreachable', reason: `${address}: ${problemText}` };
  }
}
