/** The methods of etcd's API that are served. */
import type { Type } from 'protobufjs/light.js';
import type { Context } from './context.js';
import type { Gathered } from './gather.js';
import { execute, range, streamRange } from './kv.js';
import { grant, list, revoke, timeToLive } from './leases.js';
import {
  encode,
  type Int64,
  type LeaseRequest,
  numberOf,
  type RangeRequest,
  types,
  type WatchRequest,
} from './messages.js';
import { campaign, leaderOf, lock, observe, proclaim, type QueueRequest, resign, unlock } from './queues.js';

export interface Method {
  /** As in gRPC's path. */
  readonly service: string;
  readonly name: string;
  /** Below /v3/ in the gateway. */
  readonly paths: readonly string[];
  readonly request: Type;
  readonly response: Type;
  /** Whether it may begin without a login. */
  readonly isOpen: boolean;
  /** Whether it can wait as long as a stream, and so ends like one when the node stops or has no leader. */
  readonly waits?: boolean;
  /** Returns the response, or its encoding. */
  readonly answer?: (context: Context, request: never) => object | Promise<object | Gathered>;
  /** For a stream: returns what handles its requests. */
  readonly open?: (context: Context) => (requests: never[]) => Promise<void>;
}

function method(names: string, request: Type, response: Type, rest: Partial<Method>): Method {
  const [service, name, ...paths] = names.split(' ') as [string, string, ...string[]];
  return {
    service: service.includes('.') ? service : `etcdserverpb.${service}`,
    name,
    paths,
    request,
    response,
    isOpen: false,
    ...rest,
  };
}
const unary = (names: string, request: Type, response: Type, answer: Method['answer'] & {}, isOpen = false): Method =>
  method(names, request, response, { answer, isOpen });

const write = (name: string, path: string, field: string): Method => {
  const [request, response] = ['Request', 'Response'].map((kind) => types[(name + kind) as keyof typeof types]);
  return unary(`KV ${name} ${path}`, request!, response!, ({ backend, call, client }, message) =>
    execute(backend, call, client, { [field]: message }),
  );
};
const election = 'v3electionpb.Election';
const serving = 1;
const getAlarms = 0;
const noSpace = 1;
const onlyHeader = ({ backend }: Context): object => ({ header: backend.header() });

export const methods: readonly Method[] = [
  unary('KV Range kv/range', types.RangeRequest, types.RangeResponse, ({ backend, call, client }, request) =>
    range(backend, call, client, request),
  ),
  method('KV RangeStream', types.RangeRequest, types.RangeStreamResponse, {
    open:
      ({ backend, call, client }) =>
      (requests: RangeRequest[]) =>
        streamRange(backend, call, client, requests[0]!),
  }),
  write('Put', 'kv/put', 'request_put'),
  write('DeleteRange', 'kv/deleterange', 'request_delete_range'),
  write('Txn', 'kv/txn', 'request_txn'),
  unary(
    'KV Compact kv/compaction',
    types.CompactionRequest,
    types.Headed,
    async ({ backend, client }, request: { revision: Int64 }) => {
      const { after } = await backend.compact(client, numberOf(request.revision));
      return { header: backend.header(after) };
    },
  ),
  // As in etcd, each new watcher is refused by itself, which makes clients log in again.
  method('Watch Watch watch', types.WatchRequest, types.WatchResponse, {
    isOpen: true,
    open: ({ watches, call }): ((requests: WatchRequest[]) => Promise<void>) => watches.open(call),
  }),
  unary('Lease LeaseGrant lease/grant', types.LeaseGrantRequest, types.LeaseResponse, ({ backend, client }, request) =>
    grant(backend, client, request),
  ),
  unary('Lease LeaseRevoke lease/revoke kv/lease/revoke', types.Lease, types.Headed, ({ backend, client }, request) =>
    revoke(backend, client, request),
  ),
  method('Lease LeaseKeepAlive lease/keepalive', types.Lease, types.LeaseResponse, {
    open:
      ({ renewals, auth, call }) =>
      async (requests: LeaseRequest[]) => {
        for (const response of await renewals.keepAlive(auth.clientOf(call.wire, true), requests))
          call.send([encode(types.LeaseResponse, response)]);
      },
  }),
  unary(
    'Lease LeaseTimeToLive lease/timetolive kv/lease/timetolive',
    types.LeaseTimeToLiveRequest,
    types.LeaseTimeToLiveResponse,
    ({ backend, call, client }, request) => timeToLive(backend, call, client, request),
  ),
  unary(
    'Lease LeaseLeases lease/leases kv/lease/leases',
    types.Empty,
    types.LeaseLeasesResponse,
    ({ backend, call, client }) => list(backend, call, client),
  ),
  method('v3lockpb.Lock Lock lock/lock', types.LockRequest, types.LockResponse, { answer: lock, waits: true }),
  unary('v3lockpb.Lock Unlock lock/unlock', types.UnlockRequest, types.Headed, unlock),
  method(`${election} Campaign election/campaign`, types.CampaignRequest, types.CampaignResponse, {
    answer: campaign,
    waits: true,
  }),
  unary(`${election} Proclaim election/proclaim`, types.ProclaimRequest, types.Headed, proclaim),
  unary(`${election} Resign election/resign`, types.ResignRequest, types.Headed, resign),
  unary(`${election} Leader election/leader`, types.LeaderRequest, types.LeaderResponse, leaderOf),
  method(`${election} Observe election/observe`, types.LeaderRequest, types.LeaderResponse, {
    open: (context) => (requests: QueueRequest[]) => observe(context, requests[0]!),
  }),
  unary(
    'Cluster MemberList cluster/member/list',
    types.Empty,
    types.MemberListResponse,
    ({ members, auth, call }) => members.list(auth.accepts(call.wire)),
    true,
  ),
  unary('Maintenance Status maintenance/status', types.Empty, types.StatusResponse, ({ members }) => members.status()),
  unary('grpc.health.v1.Health Check', types.Empty, types.HealthCheckResponse, () => ({ status: serving }), true),
  // An alarm follows the free space, so a request to raise or disarm one changes nothing.
  unary(
    'Maintenance Alarm maintenance/alarm',
    types.AlarmRequest,
    types.AlarmResponse,
    ({ backend }, request: { action: number; alarm: number }) => {
      const isListed = request.action === getAlarms && request.alarm <= noSpace;
      const alarms = isListed ? backend.alarms.list.map(({ memberID }) => ({ memberID, alarm: noSpace })) : [];
      return { header: backend.header(), alarms };
    },
  ),
  unary('Maintenance Defragment maintenance/defragment', types.Empty, types.Headed, onlyHeader),
  unary(
    'Auth AuthStatus auth/status',
    types.Empty,
    types.AuthStatusResponse,
    ({ backend }) => ({ header: backend.header(), enabled: !backend.node.replica.users.isOpen }),
    true,
  ),
  unary(
    'Auth Authenticate auth/authenticate',
    types.AuthenticateRequest,
    types.AuthenticateResponse,
    async ({ backend, auth, call }, { name, password }: { name: string; password: string }) => {
      const token = await auth.authenticate(call, name, password);
      return { header: backend.header(), token };
    },
    true,
  ),
];
