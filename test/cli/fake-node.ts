/**
 * A server that looks like a node to the CLI: a map behind the line protocol, with the faults that a test wants.
 * Several servers share one map, like the members of a cluster.
 */
import { createServer, type Server, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { freePort } from '../support/cluster.js';

export interface FakeState {
  readonly map: Map<string, string>;
  /** The answers of each session, by sequence; undefined: the nodes know no sessions. */
  readonly sessions?: Map<string, Map<string, string>>;
  /** The nodes answer reads from their own state. */
  stale?: true;
}

/** The state of a connection. */
interface Own {
  transaction: Map<string, string> | undefined;
  answers: Map<string, string> | undefined;
}

export class FakeNode {
  port = 0;
  /** The lines that arrived, without the greeting. */
  readonly received: string[] = [];
  /**
   * Called for each line. Returns a reply to send instead of the node's own; `silent` for no reply; `die` to kill the
   * node before it executes the line; `late` to kill it before it answers; `undecided` to execute the line and
   * answer UNKNOWN.
   */
  script: (line: string) => string | 'silent' | 'die' | 'late' | 'undecided' | undefined = () => undefined;
  /** The answer to MEMBERS; by default this node alone. */
  members: readonly FakeNode[] = [this];
  readonly #state: FakeState;
  readonly #streams = new Set<Duplex>();
  #server: Server | undefined;

  constructor(state: FakeState = { map: new Map() }) {
    this.#state = state;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get connections(): number {
    return this.#streams.size;
  }

  /** Listens, on the same port as before if there was one. */
  async start(): Promise<this> {
    // A port that the system chooses could go to another process while this node is down.
    this.port ||= await freePort();
    this.#server = createServer({ allowHalfOpen: true }, (socket) => this.serve(socket));
    return new Promise((resolve, reject) => {
      this.#server!.once('error', reject);
      this.#server!.listen(this.port, '127.0.0.1', () => resolve(this));
    });
  }

  /** Behaves like SIGKILL: resets the connections, and stops listening. */
  kill(): void {
    this.#server?.close();
    for (const stream of this.#streams)
      if (stream instanceof Socket) stream.resetAndDestroy();
      else stream.destroy();
    this.#streams.clear();
  }

  /** Sends a line to each client, such as a reply that `silent` has held back. */
  write(line: string): void {
    for (const stream of this.#streams) stream.write(`${line}\n`);
  }

  /** Serves a client on this stream, as on a connection that came over the network. */
  serve(stream: Duplex): void {
    this.#streams.add(stream);
    const own: Own = { transaction: undefined, answers: undefined };
    let rest = '';
    let silent = false;
    stream.setEncoding('latin1');
    stream.on('error', () => {});
    stream.on('close', () => this.#streams.delete(stream));
    stream.on('end', () => stream.end());
    stream.on('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop()!;
      for (const line of lines) {
        if (silent || stream.destroyed) return;
        if (line !== 'MEMBERS' && line !== 'STATUS') this.received.push(line);
        const scripted = this.script(line);
        if (scripted === 'late') this.#execute(line, own);
        if (scripted === 'die' || scripted === 'late') {
          // Replies from before its death have been sent.
          silent = true;
          stream.end(() => this.kill());
        } else if (scripted === 'silent') silent = true;
        else if (scripted === 'undecided') {
          this.#execute(line, own);
          stream.write('UNKNOWN timeout no majority answered\n');
        } else stream.write(`${scripted ?? this.#execute(line, own)}\n`, 'latin1');
        if (line.toUpperCase() === 'QUIT') stream.end();
      }
    });
  }

  #sequenced(line: string, own: Own): string {
    const [, sequence = '', command = ''] = /^SEQ (\d+) FROM \d+ (.*)$/s.exec(line)!;
    if (own.answers === undefined) return 'ERR session SEQ needs a session';
    const fenced = command.toUpperCase() === 'COMMIT' && own.transaction === undefined;
    const reply =
      own.answers.get(sequence) ?? (fenced ? 'ERR aborted the transaction was gone' : this.#execute(command, own));
    own.answers.set(sequence, reply);
    return reply;
  }

  #session(number: string, own: Own): string {
    const sessions = this.#state.sessions!;
    if (own.transaction) return 'ERR in-transaction SESSION';
    own.answers = undefined;
    if (number === '') {
      const fresh = String(100 + sessions.size);
      sessions.set(fresh, new Map());
      own.answers = sessions.get(fresh);
      return `(integer) ${fresh}`;
    }
    own.answers = sessions.get(number);
    return own.answers ? 'OK' : `ERR session number ${number} is unknown or has expired`;
  }

  #execute(line: string, own: Own): string {
    const [name = '', key = '', value = ''] = line.split(' ');
    const { map, sessions } = this.#state;
    if (sessions && name === 'SEQ') return this.#sequenced(line, own);
    if (sessions && name === 'SESSION') return this.#session(key, own);
    switch (name.toUpperCase()) {
      case 'INCR': {
        const sum = String(Number(map.get(key) ?? 0) + 1);
        map.set(key, sum);
        return `(integer) ${sum}`;
      }
      case '':
        return 'ERR syntax empty line';
      case 'PING':
        return 'PONG';
      case 'QUIT':
        return 'OK';
      case 'HELP':
        return '["PING [text]"]';
      case 'MEMBERS':
        return JSON.stringify(this.members.map((m, i) => ({ id: i + 1, address: m.address, voter: true })));
      case 'STATUS':
        return JSON.stringify({ read: this.#state.stale ? 'stale' : 'quorum' });
      case 'SET':
        (own.transaction ?? map).set(key, value);
        return 'OK';
      case 'GET': {
        const found = own.transaction?.get(key) ?? map.get(key);
        return found === undefined ? '(nil)' : JSON.stringify(found);
      }
      case 'BEGIN':
        if (own.transaction) return 'ERR in-transaction';
        own.transaction = new Map();
        return 'OK';
      case 'COMMIT':
      case 'ROLLBACK': {
        if (!own.transaction) return `ERR no-transaction ${name} without BEGIN`;
        if (name === 'COMMIT') for (const [k, v] of own.transaction) map.set(k, v);
        own.transaction = undefined;
        return 'OK';
      }
      default:
        return 'ERR syntax unknown command';
    }
  }
}
