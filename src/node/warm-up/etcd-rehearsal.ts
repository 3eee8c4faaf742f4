/** What etcd's clients commonly send. Only a node with etcd's port loads this file. */
import { once } from 'node:events';
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from 'node:http2';
import { EtcdListener } from '../etcd/listener.js';
import { encode } from '../etcd/messages.js';
import { methods } from '../etcd/methods.js';
import type { Pause, ScratchCluster } from './scratch-cluster.js';

const concurrentCalls = 12;
const value = Buffer.alloc(100, 'v');
const ignore = (): void => {};

const methodNamed = (name: string) => methods.find((one) => one.name === name)!;

function frameOf(name: string, request: object): Buffer {
  const frame = Buffer.concat([Buffer.alloc(5), encode(methodNamed(name).request, request)]);
  frame.writeUInt32BE(frame.length - 5, 1);
  return frame;
}

function open(session: ClientHttp2Session, name: string, headers = {}): ClientHttp2Stream {
  const path = `/${methodNamed(name).service}/${name}`;
  const all = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...headers };
  return session.request(all).on('error', ignore).resume();
}

/** Resolves with the next response of a stream. An error has none, and would warm the wrong code. */
function responseOf(stream: ClientHttp2Stream): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (): void => reject(new Error("a call of etcd's API has failed"));
    if (stream.destroyed) fail();
    stream.once('close', fail).once('data', () => {
      stream.off('close', fail);
      resolve();
    });
  });
}

const call = (session: ClientHttp2Session, name: string, request: object): Promise<void> =>
  responseOf(open(session, name, { 'grpc-timeout': '30S' }).end(frameOf(name, request)));

function ask(stream: ClientHttp2Stream, name: string, request: object): Promise<void> {
  stream.write(frameOf(name, request));
  return responseOf(stream);
}

export async function rehearseEtcd(cluster: ScratchCluster, passes: number, pause: Pause): Promise<void> {
  const sessions: ClientHttp2Session[] = [];
  for (const node of cluster.nodes) {
    await EtcdListener.open(node);
    const createConnection = () => cluster.connect(node.options.etcdPort!);
    sessions.push(connect('http://scratch', { createConnection }).on('error', ignore));
    await once(sessions.at(-1)!, 'connect');
  }
  const [leader, follower] = sessions as [ClientHttp2Session, ClientHttp2Session];
  const all = { key: Buffer.from('etcd/'), range_end: Buffer.from('etcd0') };
  await call(leader, 'LeaseGrant', { ID: 1, TTL: 3_600 });
  const renewals = open(follower, 'LeaseKeepAlive');
  for (const session of sessions) await ask(open(session, 'Watch'), 'Watch', { create_request: all });
  for (let pass = 0; pass < passes; pass++) {
    const keyOf = (i: number): Buffer => Buffer.from(`etcd/${pass % 8}/${i}`);
    const [key, session] = [keyOf(-1), pass % 3 ? leader : follower];
    // As a mutex does.
    const first = { request_range: { ...all, range_end: keyOf(0), limit: 1, sort_order: 1, sort_target: 2 } };
    const entry = [{ request_put: { key, lease: 1 } }, first];
    await pause();
    await call(session, 'Txn', { compare: [{ key, target: 1 }], success: entry, failure: [first] });
    await ask(renewals, 'LeaseKeepAlive', { ID: 1 });
    await call(session, 'Range', { ...all, limit: 50 });
    await call(session, 'DeleteRange', { key });
    await pause();
    async function update(_: unknown, i: number): Promise<void> {
      const [key, session] = [keyOf(i), i % 4 ? leader : follower];
      const compare = [{ key, target: 2, result: 1 }];
      await call(session, 'Put', { key, value });
      await call(session, 'Range', { key });
      if (i % 2) return;
      await call(session, 'Txn', {
        compare,
        success: [{ request_put: { key, value } }],
        failure: [{ request_range: { key } }],
      });
    }
    await Promise.all(Array.from({ length: pass % 2 ? concurrentCalls : 1 }, update));
  }
}
