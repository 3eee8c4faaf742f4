/**
 * Protocols for the load generator. They only encode requests and find where replies end, because the load generator
 * shares the machine with the servers.
 */

import type { CodecHost, LoadCodec } from './codec.js';
import { LineCodec, lineRequest } from './line.js';
import { encodeResp, RespCodec } from './resp.js';

export interface Protocol {
  /** Encodes a GET of the key, or with a value a SET. Keys and values consist of letters, digits and colons. */
  request(key: string, value?: string): Buffer;
  readonly Codec: new (host: CodecHost) => LoadCodec;
}

const builtIn = { line: { request: lineRequest, Codec: LineCodec }, resp: { request: encodeResp, Codec: RespCodec } };

export type ProtocolName = keyof typeof builtIn;
/** A protocol or its name. Only names can be sent to a load process; a custom protocol needs `LoadOptions.module`. */
export type LoadProtocol = ProtocolName | Protocol;

const resolve = (protocol: LoadProtocol): Protocol => (typeof protocol === 'string' ? builtIn[protocol] : protocol);

export function requestOf(protocol: LoadProtocol, key: string, value?: string): Buffer {
  return resolve(protocol).request(key, value);
}

export function createCodec(protocol: LoadProtocol, host: CodecHost): LoadCodec {
  return new (resolve(protocol).Codec)(host);
}
