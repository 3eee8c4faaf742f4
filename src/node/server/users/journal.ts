/**
 * What the node's log says of users: logins, and what is refused. A line names the user and the host of the client,
 * and for a denial the command and its key, but never a password or a value.
 *
 * Clients reconnect in bursts, and some try passwords. So the same line comes once a minute at most, with the number of
 * times since the last one.
 */

import type { LogLevel } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { LogEvent } from '../../../shared/env/log-event.js';

const repeatIntervalMs = 60_000;
/** The most distinct log lines that are remembered in order to suppress repeats. The oldest is dropped first. */
const maxLines = 1_000;

const events = {
  in: ['info', 'has logged in', { event: 'user.logged-in' }],
  wrong: ['warn', 'was refused: wrong password, or the user is turned off', { event: 'user.login-refused' }],
} as const;

export class Journal {
  readonly #replica: ReplicaApi;
  readonly #recentLines = new Map<string, { readonly at: number; more: number }>();

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
  }

  logLogin(event: keyof typeof events, user: string, host: string): void {
    const [level, description, logEvent] = events[event];
    const name = user.slice(0, 64);
    this.#write(level, `user ${JSON.stringify(name)} at ${host} ${description}`, {
      ...logEvent,
      user: name,
      remote: host,
    });
  }

  /** Logs a denial. `object` is the key or channel. Clients control it, so it is ignored when suppressing repeats. */
  logDenial(user: string, host: string, command: string, reason: 'command' | 'key' | 'channel', object: string): void {
    const name = user.slice(0, 64);
    const line = `user ${JSON.stringify(name)} at ${host} has sent commands for which it has no permission: ${command}`;
    const text = Buffer.from(object, 'latin1').toString();
    const detail = reason === 'command' ? '' : ` on the ${reason} ${JSON.stringify(text)}`;
    this.#write('warn', line, { event: 'user.denied', user: name, remote: host, command, [reason]: text }, detail);
  }

  /** Logs a login with an unknown user. The name is omitted, because with swapped arguments it is the password. */
  logUnknownUser(host: string): void {
    this.#write('warn', `a client at ${host} was refused: no such user`, { event: 'user.unknown', remote: host });
  }

  /** Logs a client that was refused for a TLS problem. Many Redis clients never show such a reply to the user. */
  logTlsRefusal(host: string, reply: string): void {
    this.#write('warn', `a client at ${host} was refused: ${reply}`, {
      event: 'client.tls-refused',
      remote: host,
    });
  }

  /** Logs a client that uses the wrong protocol. An HTTP client cannot parse the reply, so the log shows the remedy. */
  logWrongProtocol(host: string, reply: string): void {
    this.#write('warn', `a client at ${host} was refused: ${reply}`, { event: 'client.wrong-protocol', remote: host });
  }

  #write(level: LogLevel, line: string, event: LogEvent, detail = ''): void {
    const { env, options } = this.#replica;
    const now = env.clock.monotonic();
    const lastOccurrence = this.#recentLines.get(line);
    if (lastOccurrence && now - lastOccurrence.at < repeatIntervalMs) {
      lastOccurrence.more++;
      return;
    }
    this.#recentLines.delete(line);
    this.#recentLines.set(line, { at: now, more: 0 });
    if (this.#recentLines.size > maxLines) this.#recentLines.delete(this.#recentLines.keys().next().value!);
    const suppressedCount = lastOccurrence?.more ?? 0;
    const text =
      suppressedCount > 0 ? `${line}${detail} (and ${suppressedCount} times since the last such line)` : line + detail;
    options.log(level, text, { ...event, count: suppressedCount + 1 });
  }
}

/** The host in `host:port`. */
export const hostOf = (remote: string): string => remote.replace(/:\d+$/, '');
