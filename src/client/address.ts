/** Reads and writes addresses: `host:port`, or `[::1]:8080` for IPv6. */

import { isIPv4, isIPv6 } from 'node:net';
import { inspect } from 'node:util';
import { recognizeAcrossCopies } from '../shared/base/error-brand.js';
import { formatAddress, isLoopback, type Address as PlainAddress, readAddress } from '../shared/protocol/address.js';
import type { TlsOptions } from './tls.js';

export { formatAddress, isLoopback };

export interface Address extends PlainAddress {
  /** Encrypts the connection. */
  readonly tls?: TlsOptions | undefined;
  /** The user name and password with which the connection logs in. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** User name and password in one string: `user:password`. */
  readonly token?: string | undefined;
  /** The database that the connection selects. Default: 0. */
  readonly database?: number | undefined;
}

export const defaultAddress: Address = { host: '127.0.0.1', port: 8080 };

/** Thrown for an invalid address. The message gives an example of a valid address. */
export class AddressError extends Error {
  override readonly name = 'AddressError';
}
recognizeAcrossCopies(AddressError, 'AddressError');

/** Reads `host:port`; throws AddressError. */
export function parseAddress(text: string): Address {
  const address = readAddress(text);
  if (address) return address;
  const suggestion = suggestAddress(text.slice(text.lastIndexOf('@') + 1));
  throw new AddressError(`"${withoutLogin(text)}" is not an address; it should be host:port, such as ${suggestion}`);
}

/** Hides the user and the password in a text such as `redis://app:secret@host`, because errors end up in logs. */
export const withoutLogin = (text: string): string => text.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');

/** Formats an invalid address for an error message. Shows only host and port, as other fields may be secrets. */
function describeAddress(input: unknown): string {
  if (typeof input !== 'object' || input === null) return inspect(input);
  if (Array.isArray(input)) return 'a list';
  const { host, port } = input as Partial<Record<string, unknown>>;
  const field = (value: unknown) => inspect(typeof value === 'string' ? withoutLogin(value) : value, { depth: -1 });
  return `{ host: ${field(host)}, port: ${field(port)} }`;
}

/** Validates an address at run time, because JavaScript callers may pass `undefined`. Throws AddressError. */
export function toAddress(input: string | Address): Address {
  if (typeof input === 'string') return parseAddress(input);
  const port = Number((input as Address | undefined)?.port);
  if (port >= 1 && port <= 65_535) return input;
  throw new AddressError(
    `${describeAddress(input)} is not an address; it should be host:port, such as '127.0.0.1:8080'`,
  );
}

/** The address that the user probably meant: with the brackets of IPv6, with a port, without `http://`. */
function suggestAddress(text: string): string {
  const hostAndPort = text.replace(/^[a-z]+:\/\//i, '').replace(/\/.*$/, '');
  const { port } = defaultAddress;
  const [, host = '', typedPort = port] = /^(.+):(\d{4,5})$/.exec(hostAndPort) ?? [];
  const suggestion = [
    { host, port: Number(typedPort) },
    { host: hostAndPort.replace(/^\[(.*)\]$/, '$1'), port },
    { host: hostAndPort.replace(/:\d*$/, ''), port },
  ].find((address) => isIPv6(address.host) || isIPv4(address.host));
  return formatAddress(suggestion ?? readAddress(hostAndPort) ?? defaultAddress);
}

/** Whether the host stands for all addresses of this machine. Another machine cannot connect to such an address. */
export function isWildcard(host: string): boolean {
  return ['0.0.0.0', '::', '::ffff:0:0'].includes(normalizeHost(host));
}

/** Whether the host stands for a group of machines: multicast and broadcast. It accepts no connections. */
export function isMulticastOrBroadcast(host: string): boolean {
  const normalized = normalizeHost(host);
  return isIPv4(normalized)
    ? Number.parseInt(normalized, 10) >= 224
    : isIPv6(normalized) && normalized.startsWith('ff');
}

/** An IP address in its usual form: `::` for `0:0:0:0:0:0:0:0`, and `0.0.0.0` for `0`. Other hosts stay unchanged. */
function normalizeHost(host: string): string {
  try {
    return new URL(`http://${host.includes(':') ? `[${host}]` : host}`).hostname.replace(/^\[(.*)\]$/, '$1');
  } catch {
    return host;
  }
}
