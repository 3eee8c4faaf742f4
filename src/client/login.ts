/** A client's credentials. They are sent right after connecting, before any other command. */
import type { Address } from './address.js';

export interface Login {
  readonly user: string;
  readonly password: string;
  /** If the login is refused, the connection may continue unauthenticated. */
  readonly isOptional?: boolean;
  /**
   * Only for a proof from a data directory, which holds for one start of its node. It is told whether the node has
   * accepted it. `outdated`: a new connection gets a newer proof. `lost`: the connection would be another user.
   */
  readonly onReply?: (isAccepted: boolean) => 'OK' | 'outdated' | 'lost';
}

export const lostProofText =
  'the node no longer accepts the login from its data directory; check its disk and its --data-dir, or pass --user';

let defaultLogin: (address: Address) => Login | undefined = () => undefined;

/** Sets the process-wide default login, used for addresses that name no user. */
export function useLogin(find: (address: Address) => Login | undefined): void {
  defaultLogin = find;
}

/** The login for an address, or undefined if none is set. Throws TypeError for incomplete credentials. */
export const loginFor = (address: Address): Login | undefined =>
  loginOf(address, 'the address') ?? defaultLogin(address);

/** Builds a login from these fields. `owner` names their source in a TypeError. */
export function loginOf(fields: Pick<Address, 'user' | 'password' | 'token'>, owner: string): Login | undefined {
  const { user, password, token } = fields;
  if (token !== undefined) {
    const colon = token.indexOf(':');
    if (colon > 0 && user === undefined && password === undefined)
      return { user: token.slice(0, colon), password: token.slice(colon + 1) };
    throw new TypeError('a token is user:password in one text, and stands alone');
  }
  if (user === undefined && password === undefined) return undefined;
  if (user !== undefined && password !== undefined) return { user, password };
  throw new TypeError(`${owner} has no ${user === undefined ? 'user' : 'password'}`);
}

/** How long a client waits for a login: the check of a password is slow by design, and more so on a busy node. */
export const defaultLoginTimeoutMs = 10_000;

/**
 * Without TLS, a login is sent only after the node has answered this request, which needs none. A node that requires
 * TLS refuses it, and so does a server of another kind.
 */
export const plainTextProbe = Buffer.from('HELP PING\n');
export const servesPlainText = (reply: string): boolean => reply.startsWith('["PING');
