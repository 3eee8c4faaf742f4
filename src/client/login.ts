/** The user of a client. A node is told right after the connection is open, before any command. */
import type { Address } from './address.js';

export interface Login {
  readonly user: string;
  readonly password: string;
  /** Where it is refused, the connection goes on without a user of its own. */
  readonly isOptional?: true;
}

let usual: (address: Address) => Login | undefined = () => undefined;

/** Logs in with this on all connections of this process whose address names no user. */
export function useLogin(find: (address: Address) => Login | undefined): void {
  usual = find;
}

/** Undefined: the connection needs no login. Throws TypeError for an address with only a part of one. */
export const loginFor = (address: Address): Login | undefined => loginOf(address, 'the address') ?? usual(address);

/** The login that these fields name. `owner`: what has them, for the message of a TypeError. */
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
export const loginMs = 10_000;
