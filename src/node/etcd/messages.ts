/** The messages of etcd's v3 API that are served, with the names and numbers of its .proto files. */
import protobuf, { type Type } from 'protobufjs/light.js';
import type { KeyValue } from '../../execution/commands/etcd/view.js';
import { clientKey } from '../../shared/protocol/databases.js';

const header = 'header:Header';
const span = 'key:bytes range_end:bytes';
/** A field is `name:type`, or `name` for an int64, or `name?` for a bool. `*` repeats it, and `=` gives its number. */
const fieldsByMessage = {
  Empty: '',
  Header: 'cluster_id:uint64 member_id:uint64 revision raft_term:uint64',
  Headed: header,
  KeyValue: 'key:bytes create_revision mod_revision version value:bytes lease',
  Event: 'type:EventType kv:KeyValue prev_kv:KeyValue',
  RangeRequest:
    `${span} limit revision sort_order:SortOrder sort_target:SortTarget serializable? keys_only? count_only? ` +
    'min_mod_revision max_mod_revision min_create_revision max_create_revision',
  RangeResponse: `${header} kvs:KeyValue* more? count`,
  RangeStreamResponse: 'range_response:RangeResponse',
  PutRequest: 'key:bytes value:bytes lease prev_kv? ignore_value? ignore_lease?',
  PutResponse: `${header} prev_kv:KeyValue`,
  DeleteRangeRequest: `${span} prev_kv?`,
  DeleteRangeResponse: `${header} deleted prev_kvs:KeyValue*`,
  RequestOp:
    'request_range:RangeRequest request_put:PutRequest request_delete_range:DeleteRangeRequest request_txn:TxnRequest',
  ResponseOp:
    'response_range:RangeResponse response_put:PutResponse response_delete_range:DeleteRangeResponse ' +
    'response_txn:TxnResponse',
  Compare:
    'result:CompareResult target:CompareTarget key:bytes version create_revision mod_revision value:bytes lease ' +
    'range_end:bytes=64',
  TxnRequest: 'compare:Compare* success:RequestOp* failure:RequestOp*',
  TxnResponse: `${header} succeeded? responses:ResponseOp*`,
  CompactionRequest: 'revision physical?',
  WatchRequest: 'create_request:WatchCreateRequest cancel_request:WatchCancelRequest progress_request:Empty',
  WatchCreateRequest: `${span} start_revision progress_notify? filters:FilterType* prev_kv? watch_id fragment?`,
  WatchCancelRequest: 'watch_id',
  WatchResponse: `${header} watch_id created? canceled? compact_revision cancel_reason:string fragment? events:Event*=11`,
  Lease: 'ID',
  LeaseGrantRequest: 'TTL ID',
  LeaseResponse: `${header} ID TTL`,
  LeaseTimeToLiveRequest: 'ID keys?',
  LeaseTimeToLiveResponse: `${header} ID TTL grantedTTL keys:bytes*`,
  LeaseLeasesResponse: `${header} leases:Lease*`,
  LockRequest: 'name:bytes lease',
  LockResponse: `${header} key:bytes`,
  UnlockRequest: 'key:bytes',
  CampaignRequest: 'name:bytes lease value:bytes',
  LeaderKey: 'name:bytes key:bytes rev lease',
  CampaignResponse: `${header} leader:LeaderKey`,
  ProclaimRequest: 'leader:LeaderKey value:bytes',
  ResignRequest: 'leader:LeaderKey',
  LeaderRequest: 'name:bytes',
  LeaderResponse: `${header} kv:KeyValue`,
  Member: 'ID:uint64 name:string peerURLs:string* clientURLs:string* isLearner?',
  MemberListResponse: `${header} members:Member*`,
  StatusResponse:
    `${header} version:string dbSize leader:uint64 raftIndex:uint64 raftTerm:uint64 raftAppliedIndex:uint64 ` +
    'errors:string* dbSizeInUse isLearner?',
  AlarmRequest: 'action:AlarmAction memberID:uint64 alarm:AlarmType',
  AlarmMember: 'memberID:uint64 alarm:AlarmType',
  AlarmResponse: `${header} alarms:AlarmMember*`,
  AuthenticateRequest: 'name:string password:string',
  AuthenticateResponse: `${header} token:string`,
  AuthStatusResponse: `${header} enabled?`,
  HealthCheckResponse: 'status:int32',
};
const valuesByEnum = {
  EventType: 'PUT DELETE',
  SortOrder: 'NONE ASCEND DESCEND',
  SortTarget: 'KEY VERSION CREATE MOD VALUE',
  CompareResult: 'EQUAL GREATER LESS NOT_EQUAL',
  CompareTarget: 'VERSION CREATE MOD VALUE LEASE',
  FilterType: 'NOPUT NODELETE',
  AlarmAction: 'GET ACTIVATE DEACTIVATE',
  AlarmType: 'NONE NOSPACE CORRUPT',
};

function typeOf(name: string, fields: string): Type {
  const type = new protobuf.Type(name);
  for (const [at, match] of [...fields.matchAll(/(\w+)(\?)?(?::(\w+))?(\*)?(?:=(\d+))?/g)].entries()) {
    const [, field, isFlag, kind = 'int64', isList, id = at + 1] = match;
    type.add(new protobuf.Field(field!, Number(id), isFlag ? 'bool' : kind, isList ? 'repeated' : undefined));
  }
  return type;
}

const root = new protobuf.Root();
for (const [name, values] of Object.entries(valuesByEnum))
  root.add(new protobuf.Enum(name, Object.fromEntries(values.split(' ').map((value, at) => [value, at]))));
export const types = Object.fromEntries(
  Object.entries(fieldsByMessage).map(([name, fields]) => [name, typeOf(name, fields)]),
) as Readonly<Record<keyof typeof fieldsByMessage, Type>>;
for (const type of Object.values(types)) root.add(type);
root.resolveAll();

// Decoded requests

export interface Int64 {
  readonly low: number;
  readonly high: number;
}
type Fields<Name extends string, Value> = Readonly<Record<Name, Value>>;
/** The library gives an empty array for bytes that were not sent. */
type Bytes = Buffer | readonly [];
export type Span = Fields<'key' | 'range_end', Bytes>;

export type RangeRequest = Span &
  Fields<'limit' | 'revision' | `${'min' | 'max'}_${'mod' | 'create'}_revision`, Int64> &
  Fields<'sort_order' | 'sort_target', number> &
  Fields<'serializable' | 'keys_only' | 'count_only', boolean>;
export type PutRequest = Fields<'key' | 'value', Bytes> &
  Fields<'lease', Int64> &
  Fields<'prev_kv' | 'ignore_value' | 'ignore_lease', boolean>;
export type DeleteRangeRequest = Span & Fields<'prev_kv', boolean>;
export type CompareRequest = Span &
  Fields<'result' | 'target', number> &
  Fields<'version' | 'create_revision' | 'mod_revision' | 'lease', Int64> &
  Fields<'value', Bytes>;
export interface RequestOp {
  readonly request_range?: RangeRequest | null;
  readonly request_put?: PutRequest | null;
  readonly request_delete_range?: DeleteRangeRequest | null;
  readonly request_txn?: TxnRequest | null;
}
export type TxnRequest = Fields<'compare', readonly CompareRequest[]> &
  Fields<'success' | 'failure', readonly RequestOp[]>;
export type WatchCreateRequest = Span &
  Fields<'start_revision' | 'watch_id', Int64> &
  Fields<'filters', readonly number[]> &
  Fields<'progress_notify' | 'prev_kv' | 'fragment', boolean>;
export interface WatchRequest {
  readonly create_request: WatchCreateRequest | null;
  readonly cancel_request: Fields<'watch_id', Int64> | null;
  readonly progress_request: object | null;
}
export type LeaseRequest = Fields<'ID' | 'TTL', Int64> & Fields<'keys', boolean>;

export const textOf = (bytes: Bytes): string => (bytes.length === 0 ? '' : (bytes as Buffer).toString('latin1'));
export const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');
export const numberOf = ({ low, high }: Int64): number => high * 2 ** 32 + (low >>> 0);

/** Ids use all 64 bits, so they are kept as 8 bytes of text. 0 is the empty text. */
export function idText({ low, high }: Int64): string {
  if ((low | high) === 0) return '';
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeInt32BE(high);
  bytes.writeInt32BE(low, 4);
  return textOf(bytes);
}

export function idOf(text: string): Int64 | undefined {
  const bytes = bytesOf(text);
  return text === '' ? undefined : { high: bytes.readInt32BE(), low: bytes.readInt32BE(4) };
}

// Responses

/** An encoded message. Protobuf merges messages that follow each other, so a long one is encoded in pieces. */
export type Pieces = readonly Uint8Array[];

export const lengthOf = (pieces: Pieces): number => pieces.reduce((sum, { length }) => sum + length, 0);

export const encode = (type: Type, message: object): Uint8Array => type.encode(message).finish();

/** Makes an encoded message a field of another. */
export function nested(type: Type, field: string, message: Pieces): Pieces {
  const tag = (type.fields[field]!.id << 3) | 2;
  return [protobuf.Writer.create().uint32(tag).uint32(lengthOf(message)).finish(), ...message];
}

export const keyValueMessage = ({ key, value, creation, revision, version, lease }: KeyValue) => ({
  key: bytesOf(clientKey(key)),
  create_revision: creation,
  mod_revision: revision,
  version,
  value: value === '' ? undefined : bytesOf(value),
  lease: lease === '' ? undefined : idOf(lease),
});
