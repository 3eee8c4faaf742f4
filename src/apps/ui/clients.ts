/** Reads the clients and the recent denials of all members, while a page asks for them. */
import type { Bytes, ClientRow, Clients, Denial } from './api.js';
import { Link } from './link.js';
import type { Monitor } from './monitor.js';
import { UiError } from './problem.js';

const maxClients = 200;
const maxDenials = 50;

interface LogEntry extends Pick<Denial, 'count' | 'reason' | 'object'> {
  readonly username: Bytes;
  readonly 'client-info': Bytes;
  readonly 'timestamp-last-updated': number;
}

const fieldOf = (line: Bytes, name: string): Bytes => new RegExp(`(?:^| )${name}=([^ \n]*)`).exec(line)?.[1] ?? '';

const clientOf = (node: number, line: Bytes): ClientRow => ({
  node,
  user: fieldOf(line, 'user'),
  name: fieldOf(line, 'name'),
  address: fieldOf(line, 'addr'),
  command: fieldOf(line, 'cmd').replace(/^NULL$/, ''),
  ageMs: 1_000 * Number(fieldOf(line, 'age')),
  idleMs: 1_000 * Number(fieldOf(line, 'idle')),
});

function denialOf(node: number, entry: LogEntry): Denial {
  const { count, reason, object, username: user, 'timestamp-last-updated': time } = entry;
  const { address, command } = clientOf(node, entry['client-info']);
  return { node, user, address, command, count, reason, object, time };
}

export class ClientReader {
  readonly #monitor: Monitor;
  /** CLIENT LIST waits for members that do not respond, so it has its own connections. */
  readonly #links = new Map<number, Link>();

  constructor(monitor: Monitor) {
    this.#monitor = monitor;
  }

  async read(filter: Bytes): Promise<Clients> {
    const results = await Promise.allSettled([...this.#monitor.links()].map(([id, link]) => this.#readNode(id, link)));
    const nodes = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    if (nodes.length === 0) throw (results[0] as PromiseRejectedResult).reason;
    const clients = nodes
      .flatMap((one) => one.clients)
      .filter(({ user, name, address }) => [user, name, address].some((text) => text.includes(filter)))
      .sort((a, b) => a.user.localeCompare(b.user) || a.node - b.node);
    const denials = nodes.flatMap((one) => one.denials ?? []).sort((a, b) => b.time - a.time);
    return {
      clients: clients.slice(0, maxClients),
      total: clients.length,
      denials: denials.slice(0, maxDenials),
      missing: this.#monitor.cluster.members.map(({ id }) => id).filter((id) => !nodes.some(({ node }) => node === id)),
      missingDenials: nodes.filter((one) => !one.denials).map(({ node }) => node),
    };
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
  }

  async #readNode(node: number, { address }: Link) {
    if (this.#links.get(node)?.address !== address) {
      this.#links.get(node)?.close();
      this.#links.set(node, new Link(address));
    }
    const link = this.#links.get(node)!;
    // Skip lines with id 0, which are clients of other members.
    const lines = (await link.read<Bytes>('CLIENT', 'LIST')).split('\n').filter((line) => /^id=[1-9]/.test(line));
    // The user may list clients without being allowed to read the denials.
    const entries = await link
      .read<LogEntry[]>('ACL', 'LOG', maxDenials)
      .catch((error: unknown) => (error instanceof UiError && error.replyCode ? undefined : Promise.reject(error)));
    return {
      node,
      clients: lines.map((line) => clientOf(node, line)),
      denials: entries?.map((one) => denialOf(node, one)),
    };
  }
}
