import { once } from 'node:events';
import { createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { runLoad } from '../../../src/apps/bench/load.js';
import { createCodec, type LoadProtocol, requestOf } from '../../../src/apps/bench/protocols/protocol.js';
import { grpc } from '../../../tools/compare/grpc.js';

/**
 * Gives the replies to a reply parser in chunks of `step` bytes. Returns how many were good and failed, and the errors.
 */
function read(protocol: LoadProtocol, replies: Buffer, step: number) {
  const errors: string[] = [];
  const talk = createCodec(protocol, { write: () => {}, error: (text) => errors.push(text) });
  let [good, failed] = [0, 0];
  for (let i = 0; i < replies.length; i += step) {
    const piece = replies.subarray(i, i + step);
    // What is behind the piece in its buffer must not be read.
    good += talk.receive(Buffer.concat([piece, Buffer.from('\r\n\r\nERR\n')]), piece.length);
    failed += talk.failed;
  }
  return { good, failed, errors };
}

const long = 'x'.repeat(300);

describe.each([
  ['line', `OK\n"E\\"U"\n(nil)\nERR no-leader now\n"${long}"\nUNKNOWN timeout\nOK\n`],
  ['resp', `+OK\r\n$4\r\n-E\r\n\r\n$-1\r\n-ERR no\r\n$300\r\n${long}\r\n-UNKNOWN timeout\r\n$0\r\n\r\n`],
] as const)('replies in the protocol %s', (protocol, text) => {
  it('are counted correctly wherever the chunks are split', () => {
    for (let step = 1; step <= text.length; step++) {
      const { good, failed, errors } = read(protocol, Buffer.from(text), step);
      expect({ step, good, failed, errors: errors.length }).toEqual({ step, good: 5, failed: 2, errors: 2 });
    }
  });

  it('the text of each error reply is recorded', () => {
    const errors = protocol === 'line' ? ['ERR no-leader now', 'UNKNOWN timeout'] : ['ERR no', 'UNKNOWN timeout'];
    expect(read(protocol, Buffer.from(text), text.length).errors).toEqual(errors);
  });
});

describe('requests', () => {
  it('are encoded correctly for each protocol', () => {
    expect(String(requestOf('line', 'k', 'v'))).toBe('SET k v\n');
    expect(String(requestOf('line', 'k'))).toBe('GET k\n');
    expect(String(requestOf('resp', 'key', 'v'))).toBe('*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$1\r\nv\r\n');
    expect(String(requestOf('resp', 'key'))).toBe('*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n');
  });
});

describe('gRPC, against an HTTP/2 server of Node.js', () => {
  let server: Http2Server | undefined;
  afterEach(() => server?.close());

  interface Call {
    readonly path: string;
    readonly type: string;
    readonly message: Buffer;
  }

  async function load(answer: (stream: ServerHttp2Stream, call: Call) => void, more = {}) {
    const calls: Call[] = [];
    server = createServer();
    server.on('stream', (stream: ServerHttp2Stream, headers) => {
      const parts: Buffer[] = [];
      stream.on('error', () => {});
      stream.on('data', (part: Buffer) => parts.push(part));
      stream.on('end', () => {
        const call = {
          path: String(headers[':path']),
          type: String(headers['content-type']),
          message: Buffer.concat(parts),
        };
        calls.push(call);
        answer(stream, call);
      });
    });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const targets = [{ host: '127.0.0.1', port: (server.address() as AddressInfo).port }];
    const small = { clients: 3, pipeline: 1, readRatio: 0, seconds: 0.2, valueSize: 10, keys: 100 };
    const options = { targets, protocol: grpc, ...small, warmupSeconds: 0, preload: false, ...more };
    return { result: await runLoad(options), calls };
  }

  function succeed(stream: ServerHttp2Stream, message = Buffer.alloc(5)): void {
    stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    stream.end(message);
  }

  it('sends Put and Range, and counts each reply', async () => {
    const { result, calls } = await load((stream) => succeed(stream), { readRatio: 0.5, pipeline: 4 });
    expect(result.errors).toBe(0);
    expect(calls.length).toBe(result.sent.sets + result.sent.gets);
    expect(result.sent.gets).toBeGreaterThan(0);
    for (const { path, type, message } of calls) {
      expect(type).toBe('application/grpc');
      expect(message.readUInt32BE(1)).toBe(message.length - 5);
      const text = message.toString('latin1', 5);
      if (path === '/etcdserverpb.KV/Put') expect(text).toMatch(/^\x0a\x0ebench:\d{8}\x12\x0a[A-Za-z0-9]{10}$/);
      else expect([path, text]).toEqual(['/etcdserverpb.KV/Range', expect.stringMatching(/^\x0a\x0ebench:\d{8}$/)]);
    }
  });

  it('sends and receives values larger than the HTTP/2 flow-control windows', async () => {
    const size = 300_000;
    const { result, calls } = await load((stream) => succeed(stream, Buffer.alloc(size)), { valueSize: size });
    expect(result.errors).toBe(0);
    expect(calls.length).toBeGreaterThan(0);
    for (const { message } of calls) {
      expect(message.length).toBe(5 + 2 + 14 + 4 + size);
      expect(message.readUInt32BE(1)).toBe(message.length - 5);
    }
  });

  it('counts a reply without a message as an error', async () => {
    let served = 0;
    const { result, calls } = await load((stream) => {
      if (++served % 2 === 0) succeed(stream);
      else stream.respond({ ':status': 200, 'grpc-status': '8' }, { endStream: true });
    });
    expect(result.errors).toBe(Math.ceil(calls.length / 2));
    expect(result.firstErrors).toEqual(['etcd refused a request']);
  });
});
