/** Maps errors to the codes and texts with which etcd reports the same cause, because clients compare them. */
import { Code, permissionDenied, refusal } from '../../execution/commands/etcd/errors.js';
import { Failure } from '../../execution/commands/replies/reply.js';
import { failure } from '../../execution/executor/errors.js';

export interface Status {
  readonly code: number;
  readonly text: string;
}

export const noLeader = refusal('unavailable', 'etcdserver: no leader');
export const deadlineExceeded = refusal('deadlineExceeded', 'context deadline exceeded');
export const stopped = refusal('unavailable', 'etcdserver: server stopped');
export const tooManyRequests = refusal('resourceExhausted', 'etcdserver: too many requests');
export const tooLarge = refusal('invalidArgument', 'etcdserver: request is too large');
const timedOut = refusal('unavailable', 'etcdserver: request timed out');
const noSpace = refusal('resourceExhausted', 'etcdserver: mvcc: database space exceeded');

const byText = new Map([
  [failure('noLeader').text, noLeader],
  [failure('stopping').text, stopped],
]);
/** `Unavailable` also stands for an unknown outcome, so etcd's clients repeat no write that they have sent. */
const byCode: Readonly<Record<string, Failure>> = {
  NOPERM: permissionDenied,
  OOM: noSpace,
  MISCONF: noSpace,
  UNKNOWN: timedOut,
  TRYAGAIN: timedOut,
  CLUSTERDOWN: timedOut,
};

/** Clients take `noLeader` as final, so only a call that has asked for a leader gets it. Any other has timed out. */
export function statusOf(error: Failure, needsLeader = false): Status {
  const known = byText.get(error.text) ?? byCode[error.code] ?? error;
  const { text } = known === noLeader && !needsLeader ? timedOut : known;
  const [, code = Code.unknown, rest = text] = /^ETCD (\d+) (.*)/s.exec(text) ?? [];
  return { code: Number(code), text: rest };
}

/** Whether the same request may succeed once the cluster has a leader that answers. */
export const isTransient = (error: Failure): boolean => statusOf(error).text === statusOf(timedOut).text;

/** A status as Go prints it, which is how a watch reports that it was refused. */
export function reasonOf(error: Failure): string {
  const { code, text } = statusOf(error);
  const [name] = Object.entries(Code).find(([, known]) => known === code)!;
  return `rpc error: code = ${name[0]!.toUpperCase()}${name.slice(1)} desc = ${text}`;
}

const remedies = [
  [/Cluster\/Member|v3\/cluster\/member\//, 'distributed cluster'],
  [/\.Auth\/|v3\/auth\//, 'distributed user'],
  [/Maintenance\/Snapshot|v3\/maintenance\/snapshot/, 'distributed backup save'],
  [/Maintenance\/MoveLeader|v3\/maintenance\/transfer/, 'distributed cluster transfer'],
  [/Maintenance\/Hash|v3\/maintenance\/hash/, 'distributed status'],
] as const;

/** `unknownCode` is for a path that has no command of ours in its place. */
export function unserved(path: string, unknownCode: keyof typeof Code = 'unimplemented'): Failure {
  const command = remedies.find(([pattern]) => pattern.test(path))?.[1];
  const remedy = command ? `use: ${command}` : "this port has version 3 of etcd's API";
  return refusal(command ? 'unimplemented' : unknownCode, `${path.slice(0, 100)} is not served; ${remedy}`);
}

export const malformed = (code: keyof typeof Code, error: unknown): Failure =>
  error instanceof Failure ? error : refusal(code, `the request cannot be read: ${(error as Error).message}`);
