/**
 * Protocols for the load generator. They only encode requests and find where replies end, because it shares the machine
 * with the servers.
 */

import { LineTalk, lineRequest } from './line.js';
import { encodeResp, RespTalk } from './resp.js';
import type { Talk, TalkHost } from './talk.js';

export interface Protocol {
  /** Encodes a GET of the key, or with a value a SET. Keys and values consist of letters, digits and colons. */
  request(key: string, value?: string): Buffer;
  readonly Talk: new (host: TalkHost) => Talk;
}

const builtIn = { line: { request: lineRequest, Talk: LineTalk }, resp: { request: encodeResp, Talk: RespTalk } };

export type ProtocolName = keyof typeof builtIn;
/** Only a name can be sent to a load process. For another protocol, that process needs `LoadOptions.module`. */
export type LoadProtocol = ProtocolName | Protocol;

const resolve = (protocol: LoadProtocol): Protocol => (typeof protocol === 'string' ? builtIn[protocol] : protocol);

export function requestOf(protocol: LoadProtocol, key: string, value?: string): Buffer {
  return resolve(protocol).request(key, value);
}

export function talkOf(protocol: LoadProtocol, host: TalkHost): Talk {
  return new (resolve(protocol).Talk)(host);
}
