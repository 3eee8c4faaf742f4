/** Changes the declarations of histories, through the cluster exchange (src/shared/protocol/cluster.ts). */
import { encodeRequest, type HistoryRequest, parseReply } from '../../shared/protocol/cluster.js';
import type { Address } from '../address.js';
import { unreachable, Wait } from '../coordination/wait.js';
import { onAbort } from '../core/abort.js';
import type { CallOptions, Core } from '../core/core.js';
import { DistributedError, withUnknownOutcome } from '../core/errors.js';

const pauseMs = 200;

/** Sends a request on a connection of its own. Resolves with the answer, or with undefined if there is none. */
async function exchange(core: Core, address: Address, request: HistoryRequest, { signal }: Wait) {
  const { wire, login } = await core.openWire(address).catch(() => ({ wire: undefined, login: undefined }));
  if (!wire) return undefined;
  let stopListening = (): void => {};
  const line = await new Promise<string | undefined>((resolve) => {
    if (signal.aborted) return resolve(undefined);
    stopListening = onAbort(signal, () => resolve(undefined));
    wire.on({ reply: (bytes) => resolve(bytes.toString()), closed: () => resolve(undefined) });
    wire.send(Buffer.from(encodeRequest(request, login)));
  });
  stopListening();
  wire.close();
  // A node that has no room for the connection refuses it in the line protocol.
  return line?.startsWith('{') ? parseReply(line) : undefined;
}

/** Repeats a request until the leader has done or refused it. Each action is idempotent. */
export function askLeader(core: Core, request: HistoryRequest, { signal, timeoutMs = core.timeoutMs }: CallOptions) {
  const wait = new Wait(core, { signal, timeoutMs }, () => unreachable(core, 'the change is not confirmed'));
  const channel = core.channel();
  let isInDoubt = false;
  const ask = async (): Promise<void> => {
    for (; ; await wait.pause(core, pauseMs)) {
      // The channel finds a node of this cluster that may be sent the login. That node forwards the request.
      await channel.poll(['PING'], wait.options);
      const answer = channel.address && (await exchange(core, channel.address, request, wait));
      if (answer && !('error' in answer)) return;
      if (answer && !answer.again)
        throw new DistributedError(
          /^log in |may not administer/.test(answer.error) ? 'denied' : 'failed',
          answer.error,
        );
      isInDoubt = true;
      channel.move();
    }
  };
  return wait
    .run(ask)
    .catch((error) =>
      Promise.reject(isInDoubt && error instanceof DistributedError ? withUnknownOutcome(error) : error),
    )
    .finally(() => channel.close());
}
