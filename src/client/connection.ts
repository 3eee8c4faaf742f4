/**
 * One connection of the line protocol. Lines leave in the order of sending, and each gets one reply line, in the same
 * order. This class does not know the commands and does not reconnect.
 */
import type { Duplex } from 'node:stream';
import { setImmediate } from 'node:timers';
import { databaseForm, isDatabase } from '../shared/protocol/databases.js';
import { type Address, formatAddress } from './address.js';
import { type ErrorReply, explainSelect, isErrorReply, parseError } from './error-reply.js';
import { encodeLine } from './line-codec.js';
import { LineSplitter } from './lines.js';
import {
  defaultLoginTimeoutMs,
  type Login,
  loginFor,
  lostProofText,
  plainTextProbe,
  servesPlainText,
} from './login.js';
import { dial, tlsFor } from './tls.js';

/** A reply above this size closes the connection. A server sends no reply above 8 MiB unless it is configured to. */
export const maxReplyBytes = 64 * 1024 * 1024;
/**
 * The first request of a tick is sent at once, in case a long computation follows. Later requests below this size are
 * buffered until the end of the tick and sent in one system call.
 */
const largeRequestBytes = 16_384;
const maxBufferedRequests = 256;
/** The longest delay of a Node.js timer. A timer with a longer delay would fire at once. */
export const longestTimerMs = 2 ** 31 - 1;
/** TCP keep-alive: after this idle time, the operating system probes whether the other machine still exists. */
const keepAliveMs = 10_000;

interface ConnectionHandlers {
  /** Receives a reply line without its newline. The receiver may keep the bytes. */
  reply(line: Buffer): void;
  /** Called once, as the last call, with the reason why the connection ended. Not called after `close`. */
  closed(reason: string): void;
}

/** A node could not be reached, has refused the login, or has not answered. The message begins with its address. */
export class ConnectionError extends Error {
  /** The message without the address. */
  readonly reason: string;
  /** The node's error reply, if that is the reason. */
  readonly refusal: ErrorReply | undefined;
  /** Whether the node has accepted the connection, and then has not answered in time. */
  readonly isUnresponsive: boolean;

  constructor(
    address: Address,
    reason: string,
    details: { cause?: unknown; refusal?: ErrorReply | undefined; isUnresponsive?: true } = {},
  ) {
    super(`${formatAddress(address)}: ${reason}`, 'cause' in details ? { cause: details.cause } : undefined);
    this.reason = reason;
    this.refusal = details.refusal;
    this.isUnresponsive = details.isUnresponsive ?? false;
  }
}

/** The login of a local administrator is a proof that works only once, and only on this machine. */
const needsProbe = (address: Address, login?: Login): boolean => !!login && !login.onReply && !tlsFor(address);

export class Connection {
  readonly address: Address;
  readonly takesLogin: boolean;
  isLocalAdmin = false;
  readonly #socket: Duplex;
  #handlers: ConnectionHandlers | undefined;
  /** Requests buffered until the end of this tick. Undefined until the tick's first request is sent. */
  #bufferedRequests: Uint8Array[] | undefined;
  readonly #endBuffering = (): void => {
    this.#flushBuffered();
    this.#bufferedRequests = undefined;
  };
  /** Time at which the last bytes arrived, by `performance.now()`. */
  heardMs = performance.now();

  /** Connects, logs in if a user is configured, and selects the database. Rejects with a ConnectionError. */
  static async open(address: Address, timeoutMs: number, loginTimeoutMs = defaultLoginTimeoutMs): Promise<Connection> {
    const login = loginFor(address);
    const { database = 0 } = address;
    if (!isDatabase(database)) throw new TypeError(`the database of the address must be ${databaseForm}`);
    const connection = await Connection.dial(address, timeoutMs);
    const limitMs = Math.max(timeoutMs, loginTimeoutMs);
    if (needsProbe(address, login)) await connection.#probe(limitMs);
    const auth = login && encodeLine(['AUTH', login.user, login.password]);
    let verdict: string | undefined;
    const explain = (line: string): string => {
      verdict = login!.onReply?.(line === 'OK');
      connection.isLocalAdmin = verdict !== undefined && line === 'OK';
      return verdict === 'lost' ? lostProofText : verdict ? 'OK' : line;
    };
    if (auth) await connection.#setUp(auth, limitMs, explain);
    if (verdict === 'outdated') {
      connection.close();
      return Connection.open(address, timeoutMs, loginTimeoutMs);
    }
    if (database !== 0) await connection.#setUp(encodeLine(['SELECT', String(database)]), limitMs, explainSelect);
    return connection;
  }

  /** The login for a connection of another protocol. Rejects with a ConnectionError if it must not be sent. */
  static async checkedLogin(address: Address, timeoutMs = defaultLoginTimeoutMs): Promise<Login | undefined> {
    const login = loginFor(address);
    if (!needsProbe(address, login)) return login;
    const connection = await Connection.dial(address, timeoutMs);
    await connection.#probe(timeoutMs);
    connection.close();
    return login;
  }

  /**
   * Connects without sending anything. If `overrides` is given, it replaces the process-wide TLS options, and the
   * connection does not keep the process alive.
   */
  static dial(address: Address, timeoutMs: number, overrides?: Pick<Address, 'tls'>): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: keepAliveMs };
      const { socket, opens } = dial(address, options, overrides);
      let isOpen = false;
      const fail = (error: NodeJS.ErrnoException) => {
        clearTimeout(timer);
        socket.destroy();
        reject(new ConnectionError(address, describeSocketError(error), { cause: error }));
      };
      // If the application was busy, the timer may fire although the connection exists. So let the event loop process
      // the socket first.
      const timer = setTimeout(
        () => {
          setImmediate(() => {
            if (!isOpen) fail(new Error(`no connection within ${timeoutMs} ms`));
          });
        },
        Math.min(timeoutMs, longestTimerMs),
      );
      if (overrides) {
        socket.unref();
        timer.unref?.();
      }
      socket.once('error', fail);
      socket.once(opens, () => {
        isOpen = true;
        clearTimeout(timer);
        socket.off('error', fail);
        resolve(new Connection(address, socket, opens === 'secureConnect'));
      });
    });
  }

  /** Uses a stream within this process that is open already. */
  static over(address: Address, stream: Duplex): Connection {
    return new Connection(address, stream, true);
  }

  private constructor(address: Address, socket: Duplex, takesLogin: boolean) {
    this.address = address;
    this.takesLogin = takesLogin;
    this.#socket = socket;
    let reason = 'the server closed the connection';
    const lines = new LineSplitter(maxReplyBytes, {
      line: (line) => this.#handlers?.reply(line),
      tooLong: () => socket.destroy(new Error(`a reply of more than ${maxReplyBytes} bytes`)),
    });
    socket.on('data', (chunk: Buffer) => {
      this.heardMs = performance.now();
      lines.push(chunk);
    });
    socket.on('error', (error) => {
      reason = describeSocketError(error);
      // node:tls reports a damaged record without closing the socket.
      socket.destroy();
    });
    socket.once('close', () => this.#handlers?.closed(reason));
  }

  #probe(timeoutMs: number): Promise<void> {
    return this.#setUp(plainTextProbe, timeoutMs, (line) => (servesPlainText(line) ? 'OK' : line));
  }

  /** Closes the connection and rejects, unless `explain` makes `OK` of the reply. */
  async #setUp(request: Uint8Array, timeoutMs: number, explain: (line: string) => string): Promise<void> {
    try {
      const reply = explain((await this.exchange(request, timeoutMs))[0]!);
      if (reply === 'OK') return;
      throw new ConnectionError(this.address, reply, { refusal: isErrorReply(reply) ? parseError(reply) : undefined });
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /**
   * Sends lines and collects replies until `areComplete` is true. Rejects with a ConnectionError. The caller must set
   * its handlers again afterwards.
   */
  async exchange(
    lines: Uint8Array,
    timeoutMs: number,
    areComplete: (replies: readonly string[]) => boolean = () => true,
  ): Promise<readonly string[]> {
    const replies: string[] = [];
    let timer: NodeJS.Timeout | undefined;
    try {
      return await new Promise((resolve, reject) => {
        const timeoutError = new ConnectionError(this.address, `no answer within ${timeoutMs} ms`, {
          isUnresponsive: true,
        });
        timer = setTimeout(() => reject(timeoutError), Math.min(timeoutMs, longestTimerMs));
        this.on({
          reply: (line) => {
            replies.push(line.toString());
            if (areComplete(replies)) resolve(replies);
          },
          closed: (reason) => reject(new ConnectionError(this.address, reason)),
        });
        this.send(lines);
      });
    } finally {
      clearTimeout(timer);
    }
  }

  /** Sets the handlers. The owner must do this right after `open`. */
  on(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
  }

  /** Sends complete lines, each with its newline. */
  send(lines: Uint8Array): void {
    if (this.#bufferedRequests && lines.length < largeRequestBytes) {
      if (this.#bufferedRequests.push(lines) === maxBufferedRequests) this.#flushBuffered();
      return;
    }
    this.#flushBuffered();
    this.#socket.write(lines);
    if (this.#bufferedRequests) return;
    this.#bufferedRequests = [];
    process.nextTick(this.#endBuffering);
  }

  #flushBuffered(): void {
    if (this.#bufferedRequests?.length) this.#socket.write(Buffer.concat(this.#bufferedRequests.splice(0)));
  }

  /** Pauses the delivery of replies until `resume`. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** Tells the node that no more lines follow. It answers those that it has, and then closes the connection. */
  end(): void {
    this.#flushBuffered();
    this.#socket.end();
  }

  /** Flushes buffered requests as far as the OS accepts them, then closes the connection. No handler is called. */
  close(): void {
    this.#handlers = undefined;
    this.#flushBuffered();
    this.#socket.destroy();
  }
}

/** A request was sent but not answered, so the node may have executed it. */
export class NoReply extends Error {}

/**
 * Sends one line on a new connection and returns the reply. Rejects with an Error that begins with the address: a
 * NoReply if the line was sent.
 */
export async function ask(address: Address, line: string, connectMs: number, answerMs: number): Promise<string> {
  const connection = await Connection.dial(address, connectMs);
  try {
    const [reply] = await connection.exchange(Buffer.from(line), answerMs);
    return reply!;
  } catch (error) {
    throw new NoReply((error as Error).message);
  } finally {
    connection.close();
  }
}

const untrustedCa = "the server's certificate comes from an authority that is not trusted here";
const noTls = 'the server does not speak TLS';
const reasonsByCode: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'connection reset',
  EPIPE: 'connection reset',
  ENOTFOUND: 'no such host',
  EAI_AGAIN: 'no such host',
  ETIMEDOUT: 'connection timed out',
  ERR_SSL_WRONG_VERSION_NUMBER: noTls,
  ERR_SSL_PACKET_LENGTH_TOO_LONG: noTls,
  SELF_SIGNED_CERT_IN_CHAIN: untrustedCa,
  DEPTH_ZERO_SELF_SIGNED_CERT: untrustedCa,
  UNABLE_TO_GET_ISSUER_CERT:
    "the server's certificate comes from an intermediate authority whose root is not trusted here; " +
    'add the root to --tls-ca, or to the option tls.ca',
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: untrustedCa,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: untrustedCa,
  CERT_SIGNATURE_FAILURE: untrustedCa,
  CERT_HAS_EXPIRED: "the server's certificate has expired",
};

/** Describes a socket error in plain words. */
export function describeSocketError(error: NodeJS.ErrnoException & { readonly host?: string }): string {
  if (error.code === 'ERR_TLS_CERT_ALTNAME_INVALID') return `the server's certificate is not for ${error.host}`;
  return reasonsByCode[error.code ?? ''] ?? error.message;
}
