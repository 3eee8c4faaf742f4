/**
 * A Redis client that runs scripts on one node while nodes restart. Each script counts itself in a key of its
 * client, and some also in a key that all clients share, so the sums show a lost, repeated or half-done script.
 */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { expect } from 'vitest';
import { Failure, type RespValue, respRequest, respValue } from '../../src/shared/protocol/resp-client.js';
import type { NodePlace } from './cluster.js';
import { dial } from './line-client.js';
import { think } from './roaming-client.js';

const count = "return redis.call('incr', KEYS[1])";
/** KEYS are the client's counter and its share of the common one; ARGV[1] is the prefix of its other keys. */
const scripts = {
  plain: `redis.call('set', ARGV[1] .. redis.call('incr', ARGV[1]) % 5, 1, 'px', 1e6) ${count}`,
  shared: `redis.call('incr', 'shared') redis.call('incr', KEYS[2]) ${count}`,
  listing: `redis.call('set', KEYS[1] .. ':listed', #redis.call('keys', ARGV[1] .. '*'), 'px', 1e6) ${count}`,
  long: `for i = 1, 3e6 do end ${count}`,
};
const kinds = Object.keys(scripts) as (keyof typeof scripts)[];

/** What a restart or an election explains. */
const unavailable = /^(CLUSTERDOWN|LOADING|TRYAGAIN (?!keys of the script))/;

export class Scripter {
  /** Its node is upgraded, and the cluster's data version may have no rounds yet. */
  mayPause = false;
  readonly #succeeded = kinds.map(() => 0);
  #unknown = 0;
  /** The last value of its counter that it has seen. */
  #seen = 0;
  #steps = 0;
  #socket: Socket | undefined;
  readonly #name: string;
  readonly #node: NodePlace;

  constructor(name: string, node: NodePlace) {
    this.#name = name;
    this.#node = node;
  }

  async step(): Promise<void> {
    await think(5);
    if (!(await this.#connect())) return;
    const position = this.#steps++ % kinds.length;
    const kind = kinds[position]!;
    const name = this.#name;
    const reply = await this.#ask(['EVAL', scripts[kind], '2', `${name}:count`, `${name}:share`, `${name}:keys:`]);
    if (typeof reply === 'number') {
      expect(reply, name).toBeGreaterThan(this.#seen);
      this.#seen = reply;
      this.#succeeded[position]!++;
    } else if (!(reply instanceof Failure) || reply.text.startsWith('UNKNOWN')) this.#unknown++;
    else if (!this.#mayFail(kind, reply.text)) expect(reply.text).toMatch(unavailable);
  }

  /** How often each kind of script has succeeded, at least. */
  get cycles(): number {
    return Math.min(...this.#succeeded);
  }

  #mayFail(kind: keyof typeof scripts, error: string): boolean {
    if (error.startsWith('ERR unsupported')) return this.mayPause;
    // After an unknown outcome, the script may meet its own earlier run.
    if (error.startsWith('TRYAGAIN')) return kind === 'shared' || this.#unknown > 0;
    // The limit of an earlier release counts real time, and on a busy machine the start of a thread takes that long.
    return kind === 'long' && error.startsWith('ERR the script took more than 5000 ms');
  }

  async #connect(): Promise<boolean> {
    if (this.#socket && !this.#socket.destroyed) return true;
    if (!this.#node.up) return false;
    const { socket, opens } = dial(this.#node.port);
    this.#socket = socket.setEncoding('latin1').on('error', () => {});
    return once(socket, opens).then(
      () => true,
      () => false,
    );
  }

  /** Returns undefined if the connection ends before the reply. */
  #ask(words: readonly string[]): Promise<RespValue | undefined> {
    const socket = this.#socket!;
    return new Promise((resolve) => {
      let text = '';
      const end = (reply?: RespValue): void => {
        socket.off('data', take).off('close', lose);
        resolve(reply);
      };
      const lose = (): void => end();
      const take = (chunk: string): void => {
        text += chunk;
        const found = respValue(text);
        if (found) end(found.value);
      };
      socket.on('data', take).on('close', lose).write(respRequest(words));
    });
  }

  close(): void {
    this.#socket?.destroy();
  }

  static async verify(scripters: readonly Scripter[], node: NodePlace): Promise<void> {
    const connection = await node.connect();
    const numberAt = async (key: string) => Number(JSON.parse(await connection.ask(`MGET ${key}`))[0]);
    let shares = 0;
    for (const scripter of scripters) {
      const acknowledged = scripter.#succeeded.reduce((sum, count) => sum + count);
      const counted = await numberAt(`${scripter.#name}:count`);
      expect(counted).toBeGreaterThanOrEqual(acknowledged);
      expect(counted).toBeLessThanOrEqual(acknowledged + scripter.#unknown);
      shares += await numberAt(`${scripter.#name}:share`);
    }
    expect(await numberAt('shared')).toBe(shares);
    connection.close();
  }
}
