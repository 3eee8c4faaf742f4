/**
 * Reads the values of flags and environment variables. Each reader throws an InvalidArgumentError that describes a
 * valid value.
 */
import { isIPv6 } from 'node:net';
import { InvalidArgumentError } from 'commander';
import {
  type Address,
  AddressError,
  formatAddress,
  isMulticastOrBroadcast,
  isWildcard,
  parseAddress,
} from '../client/address.js';
import { isUrl, parseUrl } from '../client/url.js';
import type { PeerAddress } from '../core/config/options.js';
import { isPortUrl, portUrlForm } from '../shared/protocol/address.js';
import { cacheListForm, isCacheList } from '../shared/protocol/cluster.js';
import { isMasterName, masterNameForm } from '../shared/protocol/sentinel.js';
import { bytesByUnit, parseSize } from '../shared/protocol/size.js';
import { hasUnit, parseDuration } from './duration.js';

/** Returns a parser for a whole number in [min, max]. */
export function integer(min: number, max: number, remedy?: string): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d{1,15}$/.test(text) || value < min || value > max)
      throw new InvalidArgumentError(
        `It should be a whole number from ${min} to ${max}.${remedy ? ` ${remedy}.` : ''}`,
      );
    return value;
  };
}

/** Returns a parser for a decimal number in [min, max]. */
export function decimal(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+(\.\d+)?$/.test(text) || value < min || value > max)
      throw new InvalidArgumentError(`It should be a number from ${min} to ${max}.`);
    return value;
  };
}

/** Returns a parser that converts 500, 500ms, 5s or 7d to milliseconds, and checks the range. */
export function duration(minMs: number, maxMs: number): (text: string) => number {
  return (text) => {
    const value = parseDuration(text);
    if (!(value >= minMs && value <= maxMs))
      throw new InvalidArgumentError(`It should be a time from ${minMs}ms to ${maxMs}ms, such as 500ms or 5s.`);
    return Math.round(value);
  };
}

/** Returns a parser that converts 1000000, 512MiB or 2GiB to bytes, and checks the range. */
export function size(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = parseSize(text);
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`It should be a size from ${inUnits(min)} to ${inUnits(max)}.`);
    return value;
  };
}

/** Formats a size for the user: 1048576 as 1MiB. */
export function inUnits(size: number): string {
  const unit = ['GiB', 'MiB', 'KiB'].find((name) => size > 0 && size % bytesByUnit[name.toLowerCase()]! === 0);
  return unit ? `${size / bytesByUnit[unit.toLowerCase()]!}${unit}` : `${size} ${size === 1 ? 'byte' : 'bytes'}`;
}

/** Validates a directory name. Rejects an empty name, which usually comes from an unset shell variable. */
export function directory(text: string): string {
  if (text === '') throw new InvalidArgumentError('It should name a directory; the current one is a dot.');
  return text;
}

/** Validates that a file name is not empty. */
export function file(text: string): string {
  if (text === '') throw new InvalidArgumentError('It should name a file.');
  return text;
}

/** Returns a parser for a range of durations, such as 400-800 (milliseconds) or 1s-2s. */
export function durationRange(minMs: number, maxMs: number): (text: string) => readonly [number, number] {
  return (text) => {
    const ends = text.split('-');
    const [from = Number.NaN, to = Number.NaN] = ends.map((end) => Math.round(parseDuration(end)));
    // 10-20s would mean 10 ms to 20 s, which is hardly intended.
    const isClear = ends.length === 2 && hasUnit(ends[0]!) === hasUnit(ends[1]!);
    if (!(isClear && from >= minMs && to <= maxMs && from < to))
      throw new InvalidArgumentError(
        `It should be a range of milliseconds from ${minMs} to ${maxMs}, such as 400-800 or 1s-2s.`,
      );
    return [from, to];
  };
}

/** Parses an IP address or host name without a port. Brackets around an IPv6 address are removed. */
export function host(text: string): string {
  const unbracketedHost = text.replace(/^\[(.*)\]$/, '$1');
  if (!isIPv6(unbracketedHost) && !/^[^\s:[\],=/]+$/.test(unbracketedHost))
    throw new InvalidArgumentError('It should be an address or a name alone; --port takes the port.');
  return unbracketedHost;
}

/** Adds a host to a list, for an argument that the user may repeat. */
export function hosts(text: string, previous: readonly string[] | undefined): readonly string[] {
  return [...(previous ?? []), host(text)];
}

/** A client name that is safe to use as the base name of its certificate files. */
export function fileName(text: string): string {
  if (/^[A-Za-z0-9][\w.-]{0,63}$/.test(text) && !/^(?:ca|node-\d+)$/i.test(text)) return text;
  throw new InvalidArgumentError('It should be letters, digits, dots and dashes, such as app-1, and not ca or node-1.');
}

export function masterName(text: string): string {
  if (isMasterName(text)) return text;
  throw new InvalidArgumentError(`It should be ${masterNameForm}.`);
}

/** Parses one host:port. */
export const address = (text: string): Address => parseAddressFlag(text, parseAddress);

/** A node's address. If it came from a URL, login.ts applies that URL's user, TLS and database to all members. */
export interface NodeAddress extends Address {
  readonly url?: Address;
}

function node(text: string): NodeAddress {
  if (!isUrl(text)) return address(text);
  const url = parseAddressFlag(text, parseUrl);
  return { host: url.host, port: url.port, url };
}

/** Appends addresses to a list, for a repeatable argument. A single URL is not split: its password may hold a comma. */
export function nodes(text: string, previous: readonly Address[] = []): readonly Address[] {
  const isSingleUrl = isUrl(text) && !/,\s*rediss?:\/\/|,[^@]*$/i.test(text);
  return [...previous, ...(isSingleUrl ? [node(text)] : addressList(text))];
}

function parseAddressFlag(text: string, parse: (text: string) => Address): Address {
  try {
    return parse(text);
  } catch (error) {
    if (error instanceof AddressError) throw new InvalidArgumentError(`${capitalize(error.message)}.`);
    throw error;
  }
}

/** The host:port of a member, to which the other members connect. */
export function memberAddress(text: string): Address {
  const { host, port } = address(text);
  const problem = isWildcard(host)
    ? 'every address of a machine'
    : isMulticastOrBroadcast(host)
      ? 'a group of machines'
      : undefined;
  if (problem === undefined) return { host, port };
  throw new InvalidArgumentError(
    `${host} stands for ${problem}, so other nodes cannot connect to it; name one address, such as 10.0.0.5:${port}.`,
  );
}

/** Adds one host:port to a list, for an argument that the user may repeat. */
export function addresses(text: string, previous: readonly Address[] | undefined): readonly Address[] {
  return [...(previous ?? []), address(text)];
}

/** Parses a comma-separated list of host:port addresses or URLs. */
export function addressList(text: string): readonly Address[] {
  return text.split(',').map((one) => node(one.trim()));
}

/** Parses a comma-separated list of host:port addresses, without URLs, into normalized strings. */
export function joinList(text: string): readonly string[] {
  return text.split(',').map((one) => formatAddress(address(one.trim())));
}

/** A list such as `1=127.0.0.1:8080,2=127.0.0.1:8081`. No id and no address may occur twice. */
export function peers(text: string): readonly PeerAddress[] {
  const list = text.split(',').map(peer);
  for (const key of ['id', 'address'] as const) {
    const duplicatePeer = list.find((p, i) => list.findIndex((q) => q[key] === p[key]) < i);
    if (duplicatePeer) throw new InvalidArgumentError(`The ${key} ${duplicatePeer[key]} is listed twice.`);
  }
  return list;
}

function peer(text: string): PeerAddress {
  const match = /^\s*(\d{1,5})=(\S+)\s*$/.exec(text);
  const id = Number(match?.[1]);
  if (!match || id < 1 || id > 65_535)
    throw new InvalidArgumentError(`"${text}" is not id=host:port; all members are listed as 1=127.0.0.1:8080,2=….`);
  address(match[2]!);
  return { id, address: match[2]! };
}

/** A list of different ports: `8080,8081,8082`. */
export function ports(text: string): readonly number[] {
  const list = text.split(',').map(integer(1, 65_535));
  if (new Set(list).size < list.length) throw new InvalidArgumentError('A port is listed twice.');
  if (list.length === 2)
    throw new InvalidArgumentError('A cluster of two stops when either node does; give one port, or three or more.');
  if (list.length > 9) throw new InvalidArgumentError('More than 9 nodes are too many for one machine.');
  return list;
}

/** A comma-separated subset of `all`. */
export function someOf<T extends string>(all: readonly T[]): (text: string) => readonly T[] {
  return (text) =>
    text.split(',').map((word) => {
      const found = all.find((one) => one === word.trim());
      if (found === undefined) throw new InvalidArgumentError(`"${word}" is none of ${all.join(', ')}.`);
      return found;
    });
}

const capitalize = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** Appends comma-separated cache prefixes to a list, for a repeatable flag. */
export function cacheList(text: string, previous: unknown = []): readonly string[] {
  const prefixes = [...(previous as readonly string[]), ...text.split(',').map((prefix) => prefix.trim())];
  if (isCacheList(prefixes)) return prefixes;
  throw new InvalidArgumentError(`It should be ${cacheListForm}.`);
}

export function url(text: string): string {
  if (isPortUrl(text)) return text;
  throw new InvalidArgumentError(`It should be ${portUrlForm}.`);
}
