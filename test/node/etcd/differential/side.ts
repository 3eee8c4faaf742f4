/**
 * One side of the comparison, and the translation between its numbers and those that both sides share.
 *
 * etcd's revisions count the changes, and ours have gaps. So requests and replies name a revision by the index of its
 * change, and a lease whose id the server has chosen by the index of its grant.
 */
import { type Call, Client, type Message } from '../support/client.js';
import { addressesOf, type Members } from '../support/members.js';

/** A field of a request whose value depends on the side, or on whether the request is JSON. */
export type Variable = (side: Side, isJson: boolean) => unknown;

export interface Request {
  readonly call: Call;
  /** Its keys and values are Latin-1 text, and it may contain variables. */
  readonly body: Message;
  readonly isJson?: boolean;
  readonly user?: string | undefined;
  /** Selects the member, modulo their number. */
  readonly member?: number;
}

const bytesFields = new Set(['key', 'range_end', 'value', 'keys']);
const exactRevisions = new Set(['create_revision', 'mod_revision', 'compact_revision', 'rev']);
const identities = new Set(['cluster_id', 'member_id', 'raft_term']);

/** Rebuilds a message. `replace` returns undefined to descend into a value, or to keep it. */
function rewrite(value: unknown, replace: (value: unknown, field: string) => unknown, field = ''): unknown {
  const replaced = replace(value, field);
  if (replaced !== undefined) return replaced;
  if (Array.isArray(value)) return value.map((item) => rewrite(item, replace, field));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, rewrite(item, replace, name)]));
}

export class Side {
  readonly members: Members;
  readonly clients: readonly Client[];
  /** The revision of each change so far. */
  changes: bigint[] = [];
  /** The ids that the server has chosen for leases. */
  leases: string[] = [];
  readonly tokens = new Map<string, string>();

  constructor(members: Members) {
    this.members = members;
    this.clients = addressesOf(members).map((address) => new Client(address));
  }

  client(member = 0): Client {
    return this.clients[member % this.clients.length]!;
  }

  /** Gives the variables their values, and encodes the bytes. */
  resolve(body: Message, isJson = false): Message {
    return rewrite(body, (value, field) => {
      if (typeof value === 'function') return (value as Variable)(this, isJson);
      return typeof value === 'string' && bytesFields.has(field) ? btoa(value) : undefined;
    }) as Message;
  }

  async send({ call, body, isJson, user, member }: Request): Promise<Message> {
    const request = this.resolve(body, isJson);
    const reply = await this.client(member)[isJson ? 'post' : 'call'](call, request, this.tokens.get(user ?? ''));
    // In these services, etcd gives every error the code Unknown.
    const losesCode = reply.failure && /^(Lock|Election)/.test(call);
    return losesCode ? { failure: { message: (reply.failure as Message).message } } : reply;
  }

  /** Removes from a reply what may differ between the sides. */
  normalize(reply: Message): Message {
    return rewrite(reply, (value, field) => {
      if (Array.isArray(value)) return this.#normalizeSet(value, field);
      if (typeof value !== 'string') return undefined;
      if (bytesFields.has(field)) return atob(value);
      if (value === '0') return value;
      if (identities.has(field)) return 'set';
      if (field === 'revision') return `change ${this.changes.findLastIndex((one) => one <= BigInt(value))}`;
      if (exactRevisions.has(field)) return `change ${this.changes.indexOf(BigInt(value))}`;
      if (field === 'lease' || field === 'ID') return this.#leaseName(value);
      // A lease of the sequences outlasts the test, but loses some seconds.
      if (field === 'TTL' && JSON.stringify(reply).includes('grantedTTL') && value !== '-1')
        return Math.ceil(Number(value) / 1_000);
      return undefined;
    }) as Message;
  }

  /** etcd returns these lists in no stated order. */
  #normalizeSet(list: readonly unknown[], field: string): unknown[] | undefined {
    if (field === 'keys') return (list as string[]).map(atob).sort();
    if (field === 'leases') return (list as { ID: string }[]).map(({ ID }) => this.#leaseName(ID)).sort();
    return undefined;
  }

  #leaseName(id: string): string {
    return this.leases.includes(id) ? `grant ${this.leases.indexOf(id)}` : id;
  }

  async stop(): Promise<void> {
    for (const client of this.clients) client.close();
    await this.members.stop();
  }
}

/** A request for a failure's message, with the side's own numbers. */
export function describeRequest(side: Side, { call, body, isJson, user }: Request): string {
  const shown = rewrite(body, (value) => (typeof value === 'function' ? (value as Variable)(side, true) : undefined));
  return `${call}${isJson ? ' as JSON' : ''}${user ? ` by ${user}` : ''} ${JSON.stringify(shown).slice(0, 1_500)}`;
}
