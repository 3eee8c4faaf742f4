/**
 * What the load generator knows of a protocol: the bytes of a request, and where a reply ends. It reads no more of a
 * reply than that, because it shares the machine with the servers.
 */

import { GrpcTalk, grpcRequest } from './grpc.js';
import { LineTalk, lineRequest } from './line.js';
import { encodeResp, RespTalk } from './resp.js';
import type { Talk, TalkHost } from './talk.js';

/** `grpc` is that of etcd. */
export type LoadProtocol = 'line' | 'resp' | 'grpc';

/** A GET of the key, or with a value a SET. Keys and values consist of letters, digits and colons. */
export function requestOf(protocol: LoadProtocol, key: string, value?: string): Buffer {
  return { line: lineRequest, resp: encodeResp, grpc: grpcRequest }[protocol](key, value);
}

export function talkOf(protocol: LoadProtocol, host: TalkHost): Talk {
  const Type = { line: LineTalk, resp: RespTalk, grpc: GrpcTalk }[protocol];
  return new Type(host);
}
