/** Checks clients against the node's TLS policy. Each function returns an error reply, or undefined if all is well. */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Env, Socket, Tls } from '../../../shared/env/env.js';
import type { Connection } from './connection.js';

interface Dependencies {
  readonly env: Env;
  readonly replica: ReplicaApi;
}

/** Checks a connection that begins with a TLS ClientHello. `tls` is undefined if this node has no certificate. */
export function faultOfHello({ encryption }: Socket, tls: Tls | undefined): string | undefined {
  if (tls === undefined)
    return 'ERR protocol this is a TLS hello, but this node has no certificate (--tls-cert); connect without TLS';
  return encryption && 'ERR protocol TLS inside TLS is not spoken here';
}

/** Checks a new client's TLS. `isOpen` means that the cluster needs no login, so a certificate is required instead. */
export function faultOfClient(
  { encryption }: Pick<Socket, 'encryption'>,
  tls: Tls | undefined,
  isOpen: boolean,
): string | undefined {
  if (encryption === undefined)
    return tls?.isRequired
      ? 'ERR protocol this node takes connections with TLS only; the CLI needs --tls-ca for that, a program the option tls'
      : undefined;
  if (encryption.fault !== undefined) return `ERR protocol the certificate of this client ${encryption.fault}`;
  return isOpen && tls?.asksClients && !encryption.certificate
    ? 'ERR protocol this node serves clients with a certificate only; the CLI needs --tls-cert and --tls-key for that'
    : undefined;
}

/**
 * Checks a connection that has not logged in. An embedded client needs no TLS, because it is in the node's own process.
 */
export const faultOfConnection = (
  { env, replica }: Dependencies,
  { socket, isEmbedded }: Connection,
): string | undefined => (isEmbedded ? undefined : faultOfClient(socket, env.network.tls, replica.users.isOpen));
