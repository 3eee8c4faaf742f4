/**
 * Asks a cluster for its membership, or to change it (src/shared/protocol/cluster.ts). It finds the leader by itself.
 */
import {
  ClusterFormatError,
  type ClusterRequest,
  encodeRequest,
  type Fields,
  parseReply,
} from '../shared/protocol/cluster.js';
import { type Address, formatAddress, parseAddress } from './address.js';
import { ask, Connection, NoReply } from './connection.js';

const connectMs = 2_000;
/** The reply timeout is long because the leader may have to finish another membership change first. */
const replyTimeoutMs = 15_000;
const pauseMs = 200;

/**
 * Sends a request to the leader and returns the fields of its answer.
 *
 * It asks the given addresses in turn, and follows what the nodes say about the leader. For `timeoutMs`, it repeats
 * requests that failed for a reason that may pass, such as an election. Rejects with an Error that says why the leader
 * refused, or why no node answered. After a change that got no reply, the Error says that the outcome is unknown.
 */
export async function askCluster(
  addresses: readonly Address[],
  request: ClusterRequest,
  timeoutMs: number,
): Promise<Fields> {
  const deadline = performance.now() + timeoutMs;
  let isOutcomeUnknown = false;
  const onNoReply = () => {
    isOutcomeUnknown = request.request !== 'status';
  };
  for (;;) {
    const { fields, error, final } = await askAll(addresses, request, onNoReply);
    if (fields) return fields;
    if (final || performance.now() >= deadline) throw new Error(isOutcomeUnknown ? unknownOutcome(error) : error);
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

/** Builds the error message for a membership change that got no reply. `reason` also covers any retries. */
export const unknownOutcome = (reason: string): string =>
  `the outcome is unknown: a node did not reply to the change, which may have taken effect (${reason})`;

interface AttemptResult {
  readonly fields?: Fields;
  readonly error: string;
  /** Whether asking again is useless. */
  readonly final: boolean;
}

async function askAll(
  addresses: readonly Address[],
  request: ClusterRequest,
  onNoReply: () => void,
): Promise<AttemptResult> {
  const queue = [...addresses];
  const askedAddresses = new Set<string>();
  const reasons: string[] = [];
  let shouldRetry = false;
  for (let address = queue.shift(); address; address = queue.shift()) {
    const name = formatAddress(address);
    if (askedAddresses.has(name)) continue;
    askedAddresses.add(name);
    try {
      const reply = await askOne(address, request);
      if (!('error' in reply)) return { fields: reply, error: '', final: false };
      if (reply.leader === null && !reply.again) return { error: reply.error, final: true };
      if (reply.leader !== null) queue.unshift(parseAddress(reply.leader));
      reasons.push(reply.error);
      shouldRetry = true;
    } catch (error) {
      if (error instanceof NoReply) onNoReply();
      reasons.push((error as Error).message);
    }
  }
  return { error: `${shouldRetry ? '' : 'no node answers: '}${reasons.join('; ')}`, final: !shouldRetry };
}

/** Sends the request to one node. Rejects with an Error that begins with the node's address if there is no answer. */
async function askOne(address: Address, request: ClusterRequest): Promise<ReturnType<typeof parseReply>> {
  return parseNodeReply(
    await ask(
      address,
      encodeRequest(request, await Connection.checkedLogin(address, connectMs)),
      connectMs,
      replyTimeoutMs,
    ),
    formatAddress(address),
  );
}

function parseNodeReply(line: string, name: string): ReturnType<typeof parseReply> {
  try {
    return parseReply(line);
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    throw new Error(`${name}: ${line.startsWith('ERR ') ? line : `not a node of Distributed (${error.message})`}`);
  }
}
