/**
 * SUBSCRIBE, PSUBSCRIBE and MONITOR. The line protocol has exactly one reply for each command, so the CLI runs these on
 * a RESP connection of their own, as the same user, until it is interrupted.
 *
 * Subscriptions use the subscriber of the client library, and continue after a failover. MONITOR shows the commands of
 * one node, so it ends with its connection.
 */
import { isUtf8 } from 'node:buffer';
import { CliError } from '../../apps/terminal/report.js';
import { type Address, formatAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { DistributedError } from '../../client/core/errors.js';
import { defaultLoginTimeoutMs, type Login, loginFor } from '../../client/login.js';
import { encodeRequest, type Frame, FrameReader } from '../../client/messaging/resp-lines.js';
import type { Listener, Subscriber } from '../../client/messaging/subscriber.js';
import { Failure } from '../../shared/protocol/resp-client.js';
import { quoted, textOf } from '../display/words.js';
import type { ClusterClient } from './cluster-client.js';
import { loginIn } from './passwords.js';
import { argsOf } from './typed.js';

export interface StreamCommand {
  readonly name: string;
  readonly args: readonly Buffer[];
}

export interface StreamOutput {
  /** A confirmation or a line of MONITOR, in the form of the line protocol. */
  line(text: string): void;
  /** Called for each published message. `line` is the message in line protocol format. */
  message(channel: string, value: string, line: string): void;
  /** Called once when the node has confirmed the command, and not again after a failover. */
  started(): void;
  note(text: string): void;
  /** The bytes that the reader of the output has not taken yet. */
  unreadBytes(): number;
}

/** Output beyond this backlog is dropped, because a node does not wait for a subscriber or monitor either. */
const maxUnreadBytes = 16 * 1024 ** 2;
const streamAtStart = /^[ \t]*("?)(p?subscribe|monitor)\1(?=[ \t\r]|$)/i;
const maxStartBytes = 256;

/** Parses a subscription or MONITOR. Undefined for other or malformed lines, which go to the node. */
export function streamCommandIn(line: Buffer): StreamCommand | undefined {
  const name = streamAtStart.exec(line.toString('latin1', 0, maxStartBytes))?.[2];
  const args = name && argsOf(line);
  return args ? { name: name.toUpperCase(), args: args.slice(1) } : undefined;
}

/**
 * Runs a subscription or MONITOR. Resolves with an error reply if it fails, or undefined once `signal` aborts.
 * `client` must have no unanswered line, because earlier lines may log in or begin a transaction.
 */
export async function runStream(
  command: StreamCommand,
  client: ClusterClient,
  output: StreamOutput,
  signal: AbortSignal,
): Promise<string | undefined> {
  const refusal = refusalOf(command, client);
  if (refusal !== undefined) return refusal;
  const stream = new Stream(client, output, signal);
  try {
    await (command.name === 'MONITOR' ? stream.monitor() : stream.subscribe(command));
    return undefined;
  } catch (error) {
    // `withCluster` reports a missing login as a CliError.
    const code = error instanceof DistributedError ? error.code : error instanceof CliError ? 'denied' : 'unreachable';
    return signal.aborted ? undefined : `ERR ${code} ${(error as Error).message}`;
  }
}

function refusalOf({ name, args }: StreamCommand, client: ClusterClient): string | undefined {
  if (name === 'MONITOR' && args.length > 0) return 'ERR syntax usage: MONITOR';
  const arg = name === 'SUBSCRIBE' ? 'channel' : 'pattern';
  if (name !== 'MONITOR' && args.length === 0) return `ERR syntax usage: ${name} ${arg} [${arg} ...]`;
  if (!args.every((one) => isUtf8(one))) return `ERR syntax in the CLI a ${arg} must be UTF-8; use a Redis client`;
  if (client.lacksCommit) return `ERR in-transaction ${name} cannot be part of a transaction; COMMIT or ROLLBACK first`;
  return undefined;
}

const listOf = (...items: readonly (string | number)[]): string =>
  `[${items.map((item) => (typeof item === 'string' ? quoted(item) : item)).join(',')}]`;

class Stream {
  readonly #nodes: readonly Address[];
  readonly #login: (address: Address) => Login | undefined;
  readonly #output: StreamOutput;
  readonly #signal: AbortSignal;
  #isDropping = false;

  constructor(client: ClusterClient, output: StreamOutput, signal: AbortSignal) {
    const typedLogin = loginIn(client.authLine);
    this.#nodes = client.nodes;
    this.#login = typedLogin ? () => typedLogin : loginFor;
    this.#output = output;
    this.#signal = signal;
  }

  async subscribe({ name, args }: StreamCommand): Promise<void> {
    // Loaded late, so that other commands do not wait for the client library.
    const { withCluster } = await import('../verbs/cluster.js');
    const messaging = await import('../../client/messaging/subscriber.js');
    const names = [...new Set(args.map(String))];
    const work = async (subscriber: Subscriber): Promise<void> => {
      let listeners: Listener[] = [];
      await this.#untilAborted((fail) => {
        listeners = this.#listeners(name, names, fail);
        for (const listener of listeners) subscriber.add(listener);
      }).finally(() => {
        for (const listener of listeners) subscriber.remove(listener);
      });
    };
    await withCluster({ at: this.#nodes }, (core) => work(messaging.Subscriber.of(core)), this.#login);
  }

  /** Creates one listener per name, because a listener is not told which of its patterns matched. */
  #listeners(command: string, names: readonly string[], fail: (error: unknown) => void): Listener[] {
    const output = this.#output;
    const isPattern = command === 'PSUBSCRIBE';
    const confirmedNames = new Set<string>();
    return names.map((name) => {
      const gap = (): void => {
        if (name === names.at(-1)) output.note('the subscription was interrupted, so messages may have been missed');
      };
      const subscribed = (): void => {
        if (confirmedNames.has(name)) return void gap();
        output.line(listOf(command.toLowerCase(), name, confirmedNames.add(name).size));
        if (confirmedNames.size === names.length) output.started();
      };
      const message = (channel: string, bytes: Buffer): void => {
        if (!this.#hasSpace()) return;
        const value = textOf(bytes);
        output.message(channel, value, listOf(...(isPattern ? ['pmessage', name] : ['message']), channel, value));
      };
      return { isPattern, names: [name], subscribed, gap, message, fail };
    });
  }

  async monitor(): Promise<void> {
    const address = this.#nodes[0]!;
    const login = this.#login === loginFor ? await Connection.checkedLogin(address) : this.#login(address);
    const connection = await Connection.dial(address, defaultLoginTimeoutMs);
    await this.#untilAborted((fail) => {
      let expectedFrame: 'login' | 'confirmation' | 'command' = login ? 'login' : 'confirmation';
      const frames = new FrameReader((frame: Frame) => {
        if (frame instanceof Failure && !(expectedFrame === 'login' && login?.isOptional)) return fail(errorOf(frame));
        if (expectedFrame !== 'login' && this.#hasSpace()) this.#output.line(String(frame));
        if (expectedFrame === 'confirmation') this.#output.started();
        expectedFrame = expectedFrame === 'login' ? 'confirmation' : 'command';
      });
      const lossText = `MONITOR has ended, because the connection to ${formatAddress(address)} was lost`;
      connection.on({
        reply: (line) => frames.add(line),
        closed: (reason) => fail(new Error(`${lossText} (${reason})`)),
      });
      if (login) connection.send(encodeRequest(['AUTH', login.user, login.password]));
      connection.send(encodeRequest(['MONITOR']));
    }).finally(() => connection.close());
  }

  #untilAborted(start: (fail: (error: unknown) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#signal.aborted) return resolve();
      this.#signal.addEventListener('abort', () => resolve());
      start(reject);
    });
  }

  /** Whether the output can take another line. If not, warns once and drops lines until the backlog has halved. */
  #hasSpace(): boolean {
    const isFull = this.#output.unreadBytes() > (this.#isDropping ? maxUnreadBytes / 2 : maxUnreadBytes);
    if (isFull && !this.#isDropping) this.#output.note('the output is read too slowly, so lines are being dropped');
    this.#isDropping = isFull;
    return !isFull;
  }
}

const errorOf = ({ code, text }: Failure): DistributedError =>
  new DistributedError(/^(NOAUTH|NOPERM|WRONGPASS)$/.test(code) ? 'denied' : 'failed', text);
