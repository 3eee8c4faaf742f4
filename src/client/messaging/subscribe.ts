/** `subscribe`: the messages of some channels, as an iterator with a bounded buffer. */

import { Fifo } from '../../shared/base/fifo.js';
import { maxTimerMs, unreachable, Wait } from '../coordination/wait.js';
import { onAbort } from '../core/abort.js';
import type { CallOptions, Core } from '../core/core.js';
import { DistributedError, hasCode } from '../core/errors.js';
import { argumentError, checkOptions, checkString } from '../db/arguments.js';
import { decodeOrSkip, type Scope } from '../db/codecs.js';
import { isSet } from '../db/keys.js';
import { type Listener, Subscriber } from './subscriber.js';

/** `signal` also ends the iteration. `timeoutMs` limits only the wait for the first confirmation. */
export interface SubscribeOptions extends CallOptions {
  /** Takes the names as glob patterns, such as `orders.*`. */
  readonly patterns?: boolean | undefined;
  /** Skips a message that cannot be decoded, with a warning, instead of ending the iteration with `bad-value`. */
  readonly skipInvalid?: boolean | undefined;
}

/** A pub/sub message, or a `reset`, which means that messages may have been missed but the subscription is active. */
export type Message<T> =
  | { readonly type: 'message'; readonly channel: string; readonly value: T }
  | { readonly type: 'reset' };

/** If unread messages exceed this many bytes, all of them are dropped and replaced by a `reset`. */
const maxBufferBytes = 16 * 1024 ** 2;
/** Estimated memory of a buffered message, excluding its channel and value. */
const messageOverheadBytes = 256;

const reset = { type: 'reset' } as const;
type InboxItem = typeof reset | { readonly channel: string; readonly bytes: Buffer };

const sizeOf = (item: InboxItem): number =>
  'bytes' in item ? messageOverheadBytes + item.channel.length + item.bytes.length : 0;

class Inbox implements Listener {
  readonly isPattern: boolean;
  readonly names: readonly string[];
  isConfirmed = false;
  readonly #core: Core;
  readonly #wait: Wait;
  readonly #items = new Fifo<InboxItem>();
  #bytes = 0;
  #wake = (): void => {};

  /** Subscribes until `wait` aborts. */
  constructor(core: Core, wait: Wait, names: readonly string[], isPattern: boolean) {
    this.#core = core;
    this.#wait = wait;
    this.names = names;
    this.isPattern = isPattern;
    wait.signal.throwIfAborted();
    const subscriber = Subscriber.of(core);
    onAbort(wait.signal, () => {
      subscriber.remove(this);
      this.#clear();
      this.#wake();
    });
    subscriber.add(this);
  }

  subscribed(): void {
    if (this.isConfirmed) this.gap();
    this.isConfirmed = true;
    this.#wake();
  }

  gap(): void {
    if (this.#items.last !== reset) this.#push(reset);
  }

  message(channel: string, bytes: Buffer): void {
    const item = { channel, bytes };
    if (this.#bytes > 0 && this.#bytes + sizeOf(item) > maxBufferBytes) {
      this.#clear();
      this.gap();
    }
    this.#push(item);
  }

  fail(error: unknown): void {
    this.#wait.abort(error as DistributedError);
  }

  #push(item: InboxItem): void {
    this.#items.push(item);
    this.#bytes += sizeOf(item);
    this.#wake();
  }

  #clear(): void {
    this.#items.clear();
    this.#bytes = 0;
  }

  /** Waits until `condition` holds, keeping the process alive. Throws once the subscription has ended. */
  async until(condition: () => boolean): Promise<void> {
    for (this.#wait.signal.throwIfAborted(); !condition(); this.#wait.signal.throwIfAborted())
      await new Promise<void>((resolve) => {
        const timer = this.#core.after(maxTimerMs, resolve);
        this.#wake = () => resolve(timer.cancel());
      });
  }

  async take(): Promise<InboxItem> {
    await this.until(() => this.#items.length > 0);
    // The buffer may have been dropped since the wait ended.
    const item = this.#items.shift();
    if (!item) return this.take();
    this.#bytes -= sizeOf(item);
    return item;
  }
}

export function subscribe<T, In>(
  scope: Scope<T, In>,
  channels: readonly string[],
  options: SubscribeOptions = {},
): Promise<AsyncIterableIterator<Message<T>>> {
  if (!Array.isArray(channels) || channels.length === 0)
    throw argumentError('channels', 'an array of at least one string', channels);
  checkOptions('subscribe', options, 'patterns', 'skipInvalid');
  isSet('skipInvalid', options.skipInvalid);
  const isPattern = isSet('patterns', options.patterns);
  const prefix = isPattern ? scope.prefix.replace(/[\\*?[]/g, '\\$&') : scope.prefix;
  const names = Array.from(channels, (name, at) => prefix + checkString(`channels[${at}]`, name));
  return listen(scope, [...new Set(names)], isPattern, options);
}

async function listen<T, In>(
  scope: Scope<T, In>,
  names: readonly string[],
  isPattern: boolean,
  options: SubscribeOptions,
) {
  const { core } = scope;
  const { signal, timeoutMs = core.timeoutMs } = options;
  const wait = new Wait(core, { signal, timeoutMs: Number.POSITIVE_INFINITY }, () => unreachable(core, ''));
  const inbox = new Inbox(core, wait, names, isPattern);
  const onTimeout = () => wait.abort(unreachable(core, 'the subscription has not begun'));
  const timer = timeoutMs <= maxTimerMs ? core.after(timeoutMs, onTimeout) : undefined;
  await inbox.until(() => inbox.isConfirmed).finally(() => timer?.cancel());
  const end = (): void => wait.abort(new DistributedError('closed', 'the iteration was ended'));
  const generator = messagesOf(scope, inbox, options.skipInvalid === true, end);
  const iterator: AsyncIterableIterator<Message<T>> = {
    next: () => generator.next(),
    return() {
      end();
      return generator.return(undefined);
    },
    [Symbol.asyncIterator]: () => iterator,
  };
  return iterator;
}

/** Yields the inbox's messages, decoded. Closing the client ends the iteration without an error. */
async function* messagesOf<T, In>(scope: Scope<T, In>, inbox: Inbox, skipsInvalid: boolean, end: () => void) {
  try {
    for (;;) {
      const message = decode(scope, await inbox.take(), skipsInvalid);
      if (message) yield message;
    }
  } catch (error) {
    if (!hasCode(error, 'closed')) throw error;
  } finally {
    end();
  }
}

function decode<T, In>(scope: Scope<T, In>, item: InboxItem, skipsInvalid: boolean): Message<T> | undefined {
  if (!('bytes' in item)) return item;
  const decoded = decodeOrSkip(scope, item.bytes, item.channel, skipsInvalid);
  return decoded && { type: 'message', channel: item.channel.slice(scope.prefix.length), value: decoded.value };
}
