/** Creates the library client for the scripting commands, with the command line's addresses, TLS and login. */

import { CliError, logInFirst, noNodeMessage } from '../../apps/terminal/report.js';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { Engine } from '../../client/core/engine.js';
import { DistributedError, hasCode, replyOf } from '../../client/core/errors.js';
import { realPlatform } from '../../client/core/real-platform.js';
import { tlsFor } from '../../client/tls.js';
import type { VerbFlags } from './flags.js';
import { host } from './host.js';

/** Runs `work` with a client, and closes it. If no address can be reached at the start, that is an error at once. */
export async function withCluster<R>(
  flags: Pick<VerbFlags, 'at'> & Partial<Pick<VerbFlags, 'db' | 'timeout'>>,
  work: (core: Engine) => Promise<R>,
  login = host.login,
): Promise<R> {
  const addresses = flags.at;
  const failures = new Map<string, { text: string }>();
  const open = (address: Address, timeoutMs: number): Promise<Connection> =>
    Connection.dial(address, timeoutMs, { tls: tlsFor(address) }).catch((error: Error) => {
      failures.set(formatAddress(address), { text: error.message });
      if (!core.wasReached && addresses.every((one) => failures.has(formatAddress(one))))
        core.end(new DistributedError('unreachable', noNodeMessage([...failures.values()])));
      throw error;
    });
  // Call `login` now, so that a malformed DISTRIBUTED_TOKEN throws here and not during node discovery.
  login(addresses[0]!);
  const core: Engine = new Engine({
    platform: { ...realPlatform(open), warn: host.notice },
    addresses,
    login,
    database: flags.db,
    timeoutMs: flags.timeout,
  });
  host.signal?.addEventListener('abort', () =>
    core.end(new DistributedError('cancelled', 'the command was interrupted')),
  );
  try {
    return await work(core);
  } catch (error) {
    const refusals = hasCode(error, 'unreachable') ? core.failures?.map(({ refusal }) => refusal) : [replyOf(error)];
    throw refusals?.some((one) => one?.subcode === 'no-login') ? new CliError(logInFirst) : error;
  } finally {
    await core.close();
  }
}
