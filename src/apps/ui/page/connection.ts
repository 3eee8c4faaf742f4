/** The page's connection to its server: requests, queries that repeat until they succeed, and the event stream. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { isDatabase } from '../../../shared/protocol/databases.js';
import type {
  Cluster,
  ConsoleEvent,
  ConsoleInput,
  Demo,
  Election,
  Problem,
  Requests,
  Sample,
  ServerEvent,
} from '../api.js';

export const retryMs = 1000;
const deniedRetryMs = 600_000;
/** Throttles queries, because on a busy prefix every event triggers a refresh. */
const minQueryIntervalMs = 400;
export const plotSeconds = 120;
const maxElections = 50;

const databaseInUrl = Number(new URLSearchParams(location.search).get('db'));
/** The selected database. Switching reloads the page, so no draft or running deletion carries over. */
export const database = isDatabase(databaseInUrl) ? databaseInUrl : 0;

export class Failure extends Error {
  readonly code: Problem['code'];

  constructor({ error, code }: Problem) {
    super(error);
    this.code = code;
  }
}

export const failureOf = (error: unknown): Failure =>
  error instanceof Failure ? error : new Failure({ code: 'invalid', error: (error as Error).message });

export async function request<Name extends keyof Requests>(
  name: Name,
  body: Requests[Name]['request'],
): Promise<Requests[Name]['reply']> {
  let response: Response;
  let reply: unknown;
  try {
    const headers = { 'content-type': 'application/json' };
    response = await fetch(`api/${name}`, { method: 'POST', headers, body: JSON.stringify({ database, ...body }) });
    reply = await response.json();
  } catch {
    const outcome = ['write', 'writeRecord', 'deletePrefix', 'revert'].includes(name)
      ? ' A write may have taken effect all the same.'
      : '';
    throw new Failure({ code: 'unreachable', error: `The server of this page did not answer.${outcome}` });
  }
  if (!response.ok) throw new Failure(reply as Problem);
  return reply as Requests[Name]['reply'];
}

const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

/** The requests that only read. */
type Query =
  | 'keys'
  | 'folders'
  | 'value'
  | 'tables'
  | 'table'
  | 'records'
  | 'histories'
  | 'versions'
  | 'log'
  | 'locks'
  | 'queues'
  | 'streams'
  | 'failedJobs'
  | 'scheduledJobs'
  | 'usage'
  | 'activity'
  | 'running'
  | 'source'
  | 'clients'
  | 'user';

interface Answer<Reply> {
  /** The last reply, which stays while a later attempt fails. */
  readonly reply?: Reply;
  /** When the reply arrived. TTLs count down from then. */
  readonly time: number;
  readonly failure?: Failure;
}

/**
 * Sends a request whenever its body changes, at `refresh()`, after a failure, and at an interval if there is one. One
 * request is in flight at a time, and a reply to another body is never shown.
 */
export function useQuery<Name extends Query>(
  name: Name,
  body: Requests[Name]['request'],
  { isActive, intervalMs }: { readonly isActive: boolean; readonly intervalMs?: number },
): Answer<Requests[Name]['reply']> & { readonly refresh: () => void } {
  const id = JSON.stringify(body);
  const [answer, setAnswer] = useState<Answer<Requests[Name]['reply']> & { id?: string }>({ time: 0 });
  const wake = useRef(() => {});
  useEffect(() => {
    if (!isActive) return;
    let isCurrent = true;
    const poll = async (): Promise<void> => {
      // A refresh during a request triggers another request, because the reply may predate the change.
      const waits = [
        new Promise<void>((resolve) => {
          wake.current = resolve;
        }),
      ];
      if (intervalMs !== undefined) waits.push(sleep(intervalMs));
      try {
        const reply = await request(name, body);
        if (isCurrent) setAnswer({ id, reply, time: Date.now() });
      } catch (error) {
        if (isCurrent) setAnswer((old) => ({ ...(old.id === id ? old : { id, time: 0 }), failure: failureOf(error) }));
        // The node logs each denial, and asking again soon would not change it.
        if (failureOf(error).code === 'denied') waits.splice(1, 1, sleep(deniedRetryMs));
        else waits.push(sleep(retryMs));
      }
      await Promise.all([sleep(minQueryIntervalMs), Promise.race(waits)]);
      if (isCurrent) void poll();
    };
    void poll();
    return () => {
      isCurrent = false;
    };
  }, [id, isActive, intervalMs]);
  const refresh = (): void => wake.current();
  return { ...(answer.id === id ? answer : { time: 0 }), refresh };
}

/** Runs what a button does, one action at a time, and keeps the failure of the last. */
export function useAction() {
  const [failure, setFailure] = useState<Failure>();
  const [isBusy, setBusy] = useState(false);
  const run = async (action: () => Promise<unknown>): Promise<void> => {
    if (isBusy) return;
    setBusy(true);
    try {
      await action();
      setFailure(undefined);
    } catch (error) {
      setFailure(failureOf(error));
    }
    setBusy(false);
  };
  return { run, failure, isBusy };
}

export interface Live {
  readonly connection: 'opening' | 'open' | 'lost';
  /** The server's id for this event stream. The tab's watch and console end with the stream. */
  readonly tab?: string;
  readonly cluster: Cluster;
  readonly samples: readonly Sample[];
  readonly metricsProblem?: string;
  readonly elections: readonly Election[];
  readonly demo: Demo | null;
}

export type Changes = Extract<ServerEvent, { type: 'changes' }>;
/** Key changes go to listeners rather than into state, so that none is lost when two arrive before a render. */
export type ChangeListeners = Set<(event: Changes) => void>;

function apply(live: Live, event: Exclude<ServerEvent, Changes | ConsoleEvent>): Live {
  switch (event.type) {
    case 'hello':
      return { ...event, connection: 'open' };
    case 'cluster':
      return { ...live, cluster: event.cluster };
    case 'sample':
      return { ...live, samples: [...live.samples.slice(-plotSeconds), event.sample], metricsProblem: event.problem };
    case 'election':
      return { ...live, elections: [...live.elections.slice(1 - maxElections), event.election] };
    case 'demo':
      return { ...live, demo: event.demo };
  }
}

let socket: WebSocket | undefined;
/** Gets the console's events, and `undefined` when its socket has closed. */
export const consoleListeners = new Set<(event: ConsoleEvent | undefined) => void>();

/** Returns false if the page is not connected. Inputs arrive in order, and none after one that was lost. */
export function sendInput(input: ConsoleInput): boolean {
  if (socket?.readyState !== WebSocket.OPEN) return false;
  socket.send(JSON.stringify(input));
  return true;
}

/** Follows the events, and reopens their socket after any failure. */
export function useLive(): [Live, ChangeListeners] {
  const cluster = { members: [], leader: null };
  const [live, setLive] = useState<Live>({ connection: 'opening', cluster, samples: [], elections: [], demo: null });
  const listeners = useMemo<ChangeListeners>(() => new Set(), []);
  useEffect(() => {
    const open = (): void => {
      socket = new WebSocket(new URL('api/events', location.href).href.replace('http', 'ws'));
      socket.onmessage = ({ data }) => {
        const event = JSON.parse(data) as ServerEvent;
        if (event.type === 'changes') for (const listener of listeners) listener(event);
        else if (event.type === 'console') for (const listener of consoleListeners) listener(event);
        else setLive((old) => apply(old, event));
      };
      socket.onclose = () => {
        for (const listener of consoleListeners) listener(undefined);
        setLive((old) => ({ ...old, connection: 'lost', tab: undefined }));
        setTimeout(open, retryMs);
      };
    };
    open();
  }, []);
  return [live, listeners];
}
