/**
 * MONITOR: the commands that this node receives, in both protocols, as lines for its monitors. The store copies
 * commands only while a monitor is attached (assembly/front/monitor.ts).
 *
 * Invariants: no line has a password. No client waits for a monitor: commands that overflow the store's buffer are
 * left out and counted, and a monitor that does not read is closed like a subscriber.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { excerptOf, monitoredSize } from '../../../core/store/excerpts.js';
import { commandNamed, subcommandNamed } from '../../../execution/commands/table/lookup.js';
import type { Client } from '../../../execution/executor/client.js';

const escapes: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
};
const escapeByByte = Array.from(
  { length: 256 },
  (_, byte) => escapes[String.fromCharCode(byte)] ?? `\\x${byte.toString(16).padStart(2, '0')}`,
);

/** Quotes an argument as printable ASCII, as Redis does, so that it cannot inject terminal control codes. */
const quoted = (arg: string): string =>
  `"${arg.replace(/[^ !#-[\]-~]/g, (byte) => escapeByByte[byte.charCodeAt(0)]!)}"`;

/** The number of leading arguments that are safe to show, even if the command is malformed. */
function countPublicArgs(args: readonly string[]): number {
  switch (args[0]!.toLowerCase()) {
    case 'auth':
    // A SEQ prefix is still present only if it is malformed.
    case 'seq':
      return 1;
    case 'hello':
      return args[1] === '2' || args[1] === '3' ? 2 : 1;
    case 'acl':
    case 'config':
      if (!subcommandNamed(args)) return 1;
      return /^set/i.test(args[1]!) ? 2 : args.length;
    default:
      return args.length;
  }
}

function textOf(args: readonly string[]): string {
  const publicArgCount = countPublicArgs(args);
  return args.map((arg, at) => (at < publicArgCount ? quoted(arg) : '"(redacted)"')).join(' ');
}

interface Clients {
  inSlot(slot: number): Client | undefined;
  push(client: Client, bytes: string): void;
}

export class Monitors {
  readonly #replica: ReplicaApi;
  readonly #clients: Clients;
  readonly #monitorClients = new Set<Client>();
  /** The pending lines, without their timestamps. */
  #lines: { readonly slot: number; readonly text: string }[] = [];

  constructor(replica: ReplicaApi, clients: Clients) {
    this.#replica = replica;
    this.#clients = clients;
  }

  /** Adds a monitor. Returns false if the store has no memory for its buffer. */
  attach(client: Client): boolean {
    if (!this.#replica.store.setMonitoring?.(true)) return false;
    client.isMonitor = true;
    this.#monitorClients.add(client);
    return true;
  }

  detach(client: Client): void {
    client.isMonitor = false;
    if (this.#monitorClients.delete(client) && this.#monitorClients.size === 0)
      this.#replica.store.setMonitoring!(false);
  }

  /** Fetches the monitored commands from the store. They refer to slots, so call this before freeing a slot. */
  collect(): void {
    if (this.#monitorClients.size === 0) return;
    const droppedCount = this.#replica.store.takeMonitored!(this.#add);
    // Use a dummy address, because clients such as redis-py expect a host and a port in every line.
    if (droppedCount > 0) this.#lines.push({ slot: -1, text: `[0 0.0.0.0:0] "(dropped)" "${droppedCount}"` });
  }

  /** Adds a command that was too large for the store. */
  addLarge(slot: number, args: readonly string[]): void {
    if (this.#monitorClients.size > 0 && commandNamed(args[0]!)) this.#add(slot, args);
  }

  /** Adds the final writes of a COMMIT, which is the last command of its connection, before that COMMIT. */
  addFinalWrites(slot: number, writes: readonly (readonly string[])[]): void {
    if (this.#monitorClients.size === 0) return;
    const commitAt = this.#lines.findLastIndex((line) => line.slot === slot);
    const laterLines = commitAt < 0 ? [] : this.#lines.splice(commitAt);
    for (const args of writes) this.#add(slot, excerptOf(args, monitoredSize));
    for (const line of laterLines) this.#lines.push(line);
  }

  get isActive(): boolean {
    return this.#monitorClients.size > 0;
  }

  /** Adds a command that has not passed the store. */
  addFrom(client: Client, args: readonly string[]): void {
    this.#lines.push({ slot: -1, text: `[0 ${client.remote}] ${textOf(excerptOf(args, monitoredSize))}` });
  }

  readonly #add = (slot: number, args: readonly string[]): void => {
    const client = this.#clients.inSlot(slot);
    if (client && !client.isMonitor)
      this.#lines.push({ slot, text: `[${client.database} ${client.remote}] ${textOf(args)}` });
  };

  send(): void {
    if (this.#lines.length === 0) return;
    const linePrefix = `+${(this.#replica.env.clock.wall() / 1_000).toFixed(3)}000 `;
    const bytes = this.#lines.map(({ text }) => `${linePrefix}${text}\r\n`).join('');
    this.#lines = [];
    for (const client of this.#monitorClients) this.#clients.push(client, bytes);
  }
}
