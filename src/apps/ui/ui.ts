/**
 * The server of the web page (page/), which shows a cluster, its keys, tables, history, locks, queues and clients.
 *
 * Concept: the server is an ordinary client, with the TLS and the login of its process, so it can do nothing that its
 * user cannot. One monitor polls the nodes for all tabs. api.ts has the requests and events, http.ts the access checks.
 *
 * Invariants: no failure of the cluster ends the server. Each failure becomes an error message in a reply or an event,
 * and the next request or tick tries again. Histories, tabs and unread events are bounded.
 */
import type { WebSocket } from 'ws';
import type { Address } from '../../client/address.js';
import type { Core } from '../../client/core/core.js';
import type { Moment } from '../../client/history/history.js';
import { ActivityReader } from './activity.js';
import type { Bytes, NodeAction, ProcessState, Requests, ServerEvent } from './api.js';
import { ClientReader } from './clients.js';
import { DemoLoad } from './demo.js';
import { applyEdit } from './edits.js';
import { Engines } from './engines.js';
import { readDiff, readHistories, readLog, readVersions, revert } from './history.js';
import { type HttpServer, listen, type Routes } from './http.js';
import { readFolders, readKeys, readValue } from './keys.js';
import { Locks } from './locks.js';
import { Monitor } from './monitor.js';
import { deleteBatch, UsageTrackers } from './prefixes.js';
import { messageOf, UiError } from './problem.js';
import { Queues, readFailedJobs } from './queues.js';
import * as check from './requests.js';
import { readScheduledJobs } from './schedules.js';
import { readSource } from './scripts.js';
import { Streams } from './streams.js';
import { type OpenConsole, Tab } from './tab.js';
import { ownerOf } from './table-keys.js';
import { Tables } from './tables.js';

const maxTabs = 32;
const demoEventMs = 250;

/** The nodes of `distributed up`. */
export interface LocalNodes {
  /** The process state of a member, or undefined if it is not a local node. */
  stateOf(id: number): ProcessState | undefined;
  /** Applies the action to a node. Throws an Error with the reason if that is not possible. */
  control(id: number, action: NodeAction): void;
}

export interface UiOptions {
  readonly addresses: readonly Address[];
  /** The port to listen on; 0 picks a free one. */
  readonly port: number;
  readonly openConsole: OpenConsole;
  /** Reads a typed revision or date as the CLI does. Throws an Error with the remedy. */
  readonly parseMoment: (text: string) => Moment;
  /** If given, the page can control these nodes and start the demo load. */
  readonly nodes?: LocalNodes;
}

/** Resolves when the page is served, whether or not the cluster answers. */
export async function startUi(options: UiOptions): Promise<HttpServer> {
  const api = new Api(options);
  await api.start();
  const server = await listen(options.port, api).catch((error: unknown) => {
    api.close();
    throw error;
  });
  const close = () => {
    server.close();
    api.close();
  };
  return { url: server.url, close };
}

type Handlers = { readonly [Name in keyof Requests]: (request: check.Fields) => Promise<Requests[Name]['reply']> };

class Api implements Routes {
  readonly #options: UiOptions;
  readonly #monitor: Monitor;
  readonly #link = (request: check.Fields) => this.#monitor.link().to(check.database(request));
  readonly #demo = new DemoLoad(() => this.#monitor.link());
  readonly #locks = new Locks();
  readonly #queues = new Queues();
  readonly #streams = new Streams();
  readonly #engines = new Engines();
  readonly #tables = new Tables(this.#engines);
  readonly #usageTrackers = new UsageTrackers();
  readonly #activity: ActivityReader;
  readonly #clients: ClientReader;
  readonly #tabs = new Map<string, Tab>();
  #timer: NodeJS.Timeout | undefined;

  readonly #handlers: Handlers = {
    keys: (request) => {
      const [prefix, from] = [check.bytes(request, 'prefix'), check.optionalBytes(request, 'from')];
      return readKeys(this.#link(request), prefix, from, check.search(request));
    },
    folders: (request) => readFolders(this.#link(request), check.bytes(request, 'prefix')),
    usage: (request) =>
      this.#usageTrackers.read(this.#link(request), check.bytes(request, 'prefix'), check.bytes(request, 'scan')),
    deletePrefix: (request) =>
      deleteBatch(this.#link(request), check.bytes(request, 'prefix'), check.optionalBytes(request, 'from')),
    activity: () => this.#activity.read(),
    running: async () => ({ requests: await this.#activity.running() }),
    clients: (request) => this.#clients.read(check.bytes(request, 'filter')),
    user: async () => ({ user: await this.#monitor.link().read<Bytes>('ACL', 'WHOAMI') }),
    failedJobs: async (request) => ({ jobs: await readFailedJobs(this.#link(request), check.bytes(request, 'base')) }),
    scheduledJobs: async (request) => ({
      jobs: await readScheduledJobs(this.#link(request), check.bytes(request, 'key')),
    }),
    source: async (request) => {
      const kind = check.oneOf(request, 'kind', ['script', 'function']);
      return { source: await readSource(this.#monitor.link(), kind, check.bytes(request, 'name')) };
    },
    value: async (request) => {
      const [key, cursor] = [check.bytes(request, 'key'), check.optionalBytes(request, 'cursor')];
      const link = this.#link(request);
      return { value: await readValue(link, key, cursor), owner: await ownerOf(link, key) };
    },
    write: async (request) => {
      await applyEdit(
        this.#link(request),
        check.bytes(request, 'key'),
        check.expectation(request),
        check.edit(request),
      );
      return {};
    },
    watch: async (request) => {
      const database = check.database(request);
      await this.#tabOf(request).watch(check.optionalBytes(request, 'prefix') ?? null, () =>
        this.#monitor.link().to(database),
      );
      return {};
    },
    tables: (request) =>
      this.#tables.list(this.#link(request), check.bytes(request, 'prefix'), check.bytes(request, 'job')),
    table: (request) => this.#tables.describe(this.#link(request), check.bytes(request, 'table')),
    records: (request) =>
      this.#tables.page(this.#link(request), check.bytes(request, 'table'), check.recordQuery(request)),
    writeRecord: (request) =>
      this.#tables.write(this.#link(request), check.bytes(request, 'table'), check.recordEdit(request)),
    verifyTable: (request) => {
      const table = check.bytes(request, 'table');
      const repair = check.oneOf(request, 'repair', [true, false]);
      return this.#tables.verify(this.#link(request), table, repair, check.bytes(request, 'job'));
    },
    histories: async (request) => ({ histories: await this.#withCore(request, readHistories) }),
    versions: async (request) => {
      const key = check.bytes(request, 'key');
      const before = request.before === undefined ? undefined : check.integer(request, 'before', 0);
      return { page: await this.#withCore(request, (core) => readVersions(core, key, before)) };
    },
    log: (request) => {
      const text = check.bytes(request, 'since');
      const since = text === '' ? undefined : this.#momentOf(text);
      const query = { ...check.selection(request), since, author: check.optionalBytes(request, 'author') };
      const after = check.optionalBytes(request, 'after');
      return this.#withCore(request, (core) => readLog(core, query, after));
    },
    diff: (request) => {
      const since = this.#momentOf(check.bytes(request, 'since'));
      return this.#withCore(request, (core) => readDiff(core, check.selection(request), since, check.consent(request)));
    },
    revert: async (request) => {
      const since = check.integer(request, 'since', 0);
      const time = request.time === undefined ? undefined : check.integer(request, 'time', 0);
      const terms = { ...check.consent(request), until: check.integer(request, 'until', 0), time };
      return { changed: await this.#withCore(request, (core) => revert(core, check.selection(request), since, terms)) };
    },
    locks: (request) => this.#locks.list(this.#link(request), check.bytes(request, 'prefix')),
    streams: (request) => this.#streams.list(this.#link(request), check.bytes(request, 'prefix')),
    queues: (request) => this.#queues.list(this.#link(request), check.bytes(request, 'prefix')),
    node: async (request) => {
      const action = check.oneOf(request, 'action', ['kill', 'freeze', 'continue', 'restart']);
      const id = check.integer(request, 'id', 1);
      const nodes = this.#localNodes();
      // A page that lags behind may ask again, which must not kill the node that has just started.
      if (action !== 'restart' || nodes.stateOf(id) !== 'running') nodes.control(id, action);
      return {};
    },
    demo: async (request) => {
      this.#localNodes();
      this.#demo.setRunning(check.oneOf(request, 'run', [true, false]));
      return {};
    },
  };

  constructor(options: UiOptions) {
    this.#options = options;
    const emit = (event: ServerEvent) => this.#broadcast(event);
    this.#monitor = new Monitor(options.addresses, emit, (id) => options.nodes?.stateOf(id));
    this.#activity = new ActivityReader(this.#monitor);
    this.#clients = new ClientReader(this.#monitor);
  }

  async start(): Promise<void> {
    let lastSentState = JSON.stringify(this.#demo.state);
    this.#timer = setInterval(() => {
      const state = JSON.stringify(this.#demo.state);
      if (state !== lastSentState) this.#broadcast({ type: 'demo', demo: this.#demo.state });
      lastSentState = state;
    }, demoEventMs);
    await this.#monitor.start();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#demo.close();
    this.#activity.close();
    this.#clients.close();
    this.#engines.close();
    this.#monitor.close();
  }

  events(socket: WebSocket): void {
    if (this.#tabs.size === maxTabs) {
      socket.close(1013, `The page is open ${maxTabs} times. Close one.`);
      return;
    }
    const tab = new Tab(socket, this.#options.openConsole);
    this.#tabs.set(tab.id, tab);
    socket.once('close', () => {
      this.#tabs.delete(tab.id);
      tab.close();
    });
    const { cluster, samples, elections } = this.#monitor;
    const demo = this.#options.nodes ? this.#demo.state : null;
    tab.send({ type: 'hello', tab: tab.id, cluster, samples, elections, demo });
  }

  async request(name: string, body: unknown): Promise<object> {
    if (!Object.hasOwn(this.#handlers, name)) throw new UiError('invalid', 'There is no such request.');
    return await this.#handlers[name as keyof Requests](check.fields(body, 'the request'));
  }

  #broadcast(event: ServerEvent): void {
    for (const tab of this.#tabs.values()) tab.send(event);
  }

  #withCore<R>(request: check.Fields, work: (core: Core) => Promise<R>): Promise<R> {
    return this.#engines.use(this.#link(request), work);
  }

  #momentOf(text: string): Moment {
    try {
      return this.#options.parseMoment(text);
    } catch (error) {
      throw new UiError('invalid', `This moment is invalid. ${messageOf(error)}`);
    }
  }

  #tabOf(request: check.Fields): Tab {
    const tab = this.#tabs.get(check.bytes(request, 'tab'));
    if (!tab) throw new UiError('unreachable', 'The page has lost its connection. Try again when it is back.');
    return tab;
  }

  #localNodes(): LocalNodes {
    if (this.#options.nodes) return this.#options.nodes;
    throw new UiError('refused', 'Only the page of `distributed up --ui` controls nodes and starts a load.');
  }
}
