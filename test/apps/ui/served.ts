/** A program that serves the web page, and a client of its API. */
import { WebSocket } from 'ws';
import type { Cluster, Problem, Requests, ServerEvent } from '../../../src/apps/ui/api.js';
import { Program, type SpawnOptions, until } from '../../support/cluster.js';

type EventOf<Type> = Extract<ServerEvent, { type: Type }>;

/** For `up`: a leader that stands still for a second or two stays, so only a test's faults cause elections. */
export const slowElections = { env: { DISTRIBUTED_ELECTION: '2500-3000' } };

/** The stream of events of one tab. */
export class Events {
  readonly all: ServerEvent[] = [];
  readonly #socket: WebSocket;

  constructor(url: string) {
    this.#socket = new WebSocket(`${url.replace('http', 'ws')}api/events`).on('error', () => {});
    this.#socket.on('message', (data) => this.all.push(JSON.parse(String(data))));
  }

  close(): void {
    this.#socket.terminate();
  }

  /** Types a command into the tab's console, and resolves with its outcome and the state after it. */
  async run(text: string) {
    const replied = this.next('console', ({ entry }) => entry?.reply !== undefined);
    this.#socket.send(JSON.stringify({ text, database: 0 }));
    const { entry, state } = await replied;
    return { reply: entry!.reply!, advice: entry!.advice, transaction: state.transaction };
  }

  of<Type extends ServerEvent['type']>(type: Type): EventOf<Type>[] {
    return this.all.filter((event): event is EventOf<Type> => event.type === type);
  }

  get tab(): string {
    return this.of('hello')[0]!.tab;
  }

  /** Waits for an event that is accepted, from now on unless `from` is the index of an earlier one. */
  next<Type extends ServerEvent['type']>(
    type: Type,
    accept: (event: EventOf<Type>) => unknown,
    from = this.all.length,
  ) {
    const find = () => this.all.slice(from).find((event) => event.type === type && accept(event as EventOf<Type>));
    return until(`an event '${type}' with ${accept}`, 60_000, find) as Promise<EventOf<Type>>;
  }

  /** Waits until the present picture of the cluster is accepted. */
  cluster(accept: (cluster: Cluster) => unknown): Promise<Cluster> {
    return until(`a cluster with ${accept}`, 60_000, () => {
      const cluster = this.all.flatMap((event) => ('cluster' in event ? [event.cluster] : [])).at(-1)!;
      return accept(cluster) ? cluster : undefined;
    });
  }
}

export class Served {
  readonly program: Program;
  readonly url: string;

  private constructor(program: Program, url: string) {
    this.program = program;
    this.url = url;
  }

  /** `args`: those of `ui`, or of `up --ui`. */
  static async start(args: readonly string[], options?: SpawnOptions): Promise<Served> {
    const program = new Program(args, options);
    await until('the page is served', 120_000, () => program.exit ?? /http:\S+\n/.test(program.stdout));
    if (program.exit) throw new Error(`the program has ended: ${program.stderr}`);
    return new Served(program, /http:\S+/.exec(program.stdout)![0]);
  }

  async open(): Promise<Events> {
    const events = new Events(this.url);
    await events.next('hello', () => true);
    return events;
  }

  /** Rejects with the Problem. */
  async post<Name extends keyof Requests>(name: Name, request: Requests[Name]['request']) {
    const response = await fetch(`${this.url}api/${name}`, { method: 'POST', body: JSON.stringify(request) });
    if (!response.ok) throw (await response.json()) as Problem;
    return (await response.json()) as Requests[Name]['reply'];
  }

  async stop(): Promise<number | null> {
    this.program.signal('SIGTERM');
    return (await this.program.finish()).code;
  }
}
