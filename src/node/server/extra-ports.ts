/** What the ports for HTTP and for etcd's API have in common. */
import { ListenError, type Listener, type Socket } from '../../shared/env/env.js';
import { faultOfClient } from './clients/encryption.js';
import { NodeError, type NodeRuntime } from './main.js';
import type { Node } from './node.js';
import { hostOf } from './users/journal.js';

/** If the port cannot be opened, stops the node and rejects with a NodeError. */
export async function openPort(
  runtime: NodeRuntime,
  flag: string,
  port: number,
  accept: (socket: Socket) => void,
): Promise<Listener> {
  const { host, store } = runtime.options;
  try {
    if (store === 'js') throw new Error(`${flag} needs the store in WebAssembly; leave out --store js`);
    return await runtime.env.network.listen(host, port, accept);
  } catch (error) {
    await runtime.stop();
    const taken = `port ${port} on ${host} is in use; choose another with ${flag}`;
    throw new NodeError(error instanceof ListenError && error.code === 'taken' ? taken : (error as Error).message);
  }
}

/** Logs and returns why a client violates the node's rules for TLS and client certificates, if it does. */
export function tlsFaultOf(
  { env, replica, journal }: Node,
  client: Pick<Socket, 'encryption' | 'remote'>,
): string | undefined {
  const fault = faultOfClient(client, env.network.tls, replica.users.isOpen);
  if (!fault) return undefined;
  journal.logTlsRefusal(hostOf(client.remote), fault);
  return client.encryption
    ? `the certificate of this client ${client.encryption.fault ?? 'is missing; this node serves no client without one'}`
    : 'this node takes connections with TLS only; use https://';
}
