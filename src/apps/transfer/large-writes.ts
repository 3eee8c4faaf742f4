/**
 * Sends the commands of an import that have an argument of more than 1 MiB. They may exceed the line protocol's limit,
 * so they go in RESP, each on a connection of its own. RESP has no retry sessions: only a command that has had no
 * effect is repeated.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { watchReplyTimeout } from '../../client/reply-timeout.js';
import { dial } from '../../client/tls.js';
import { defaultLimits } from '../../core/store/store.js';
import { maxLimits } from '../../execution/commands/limits.js';
import { toLatin1 } from '../../shared/base/latin1.js';
import { whyClosed } from '../../shared/env/reasons.js';
import { Failure, ReplyDecoder, type RespValue, respRequest } from '../../shared/protocol/resp-client.js';
import { CliError } from '../terminal/report.js';
import { waitForOpen } from './download.js';
import type { Args } from './source.js';

/** The retry period, counted from the first refusal, which may follow a long wait for a reservation. */
const timeoutMs = 30_000;
const pauseMs = 200;

/** The cluster's value size limit. If the user may not read it, assumes the maximum. */
export async function valueLimitOf(addresses: readonly Address[]): Promise<number> {
  const reply = await askAny(addresses, ['CONFIG', 'GET', 'proto-max-bulk-len']);
  if (reply instanceof Failure && reply.code === 'NOPERM') return maxLimits.valueBytes;
  return (Array.isArray(reply) && Number(reply[1])) || defaultLimits.maxValue;
}

/** Sends one command over RESP, and returns its reply. Rejects with a CliError on an error reply. */
export async function writeLarge(addresses: readonly Address[], args: Args): Promise<RespValue> {
  const reply = await askAny(addresses, args);
  if (reply instanceof Failure) throw new CliError(reply.text);
  return reply;
}

async function askAny(addresses: readonly Address[], args: Args): Promise<RespValue> {
  let deadline: number | undefined;
  for (let tries = 0; ; tries++) {
    const reply = await ask(addresses[tries % addresses.length]!, args);
    const isRefused = reply instanceof Failure && /^(TRYAGAIN|CLUSTERDOWN)$/.test(reply.code);
    deadline ??= performance.now() + timeoutMs;
    if (!isRefused || performance.now() > deadline) return reply;
    await sleep(pauseMs);
  }
}

/** Sends a command to one node. A connection failure is returned as TRYAGAIN before sending, and as UNKNOWN after. */
async function ask(address: Address, args: Args): Promise<RespValue> {
  const { socket, opens } = dial(address);
  const pieces: AsyncIterator<Buffer, undefined> = socket[Symbol.asyncIterator]();
  const replyTimer = watchReplyTimeout({
    connection: { address, heardMs: 0 },
    isWaiting: () => true,
    giveUp: (limitMs) => socket.destroy(new Error(`no answer for ${limitMs / 1_000} s`)),
  });
  const decoder = new ReplyDecoder();
  const exchange = async (command: Args): Promise<RespValue> => {
    socket.write(respRequest(command), 'latin1');
    for (;;) {
      const bytes = (await pieces.next()).value;
      const replies = bytes && decoder.push(bytes.toString('latin1'));
      if (!replies) throw new Error(whyClosed(undefined));
      if (replies.length > 0) return replies[0]!;
    }
  };
  let code = 'TRYAGAIN';
  try {
    await waitForOpen(socket, opens);
    const login = await Connection.checkedLogin(address);
    const refusal = login && (await exchange(['AUTH', toLatin1(login.user), toLatin1(login.password)]));
    if (refusal instanceof Failure && !login?.isOptional) return refusal;
    const selectReply = address.database && (await exchange(['SELECT', String(address.database)]));
    if (selectReply instanceof Failure) return selectReply;
    code = 'UNKNOWN';
    return await exchange(args);
  } catch (error) {
    return new Failure(`${code} ${formatAddress(address)}: ${whyClosed(error as Error)}`);
  } finally {
    clearInterval(replyTimer);
    socket.destroy();
  }
}
