/**
 * Corrects what an ioredis client does when its connection breaks. ioredis can only resend all unanswered commands, or
 * none. With none, a connection that breaks while it subscribes again stays unsubscribed, and version 5 never settles
 * the others. Version 5 also ends for good if a leader is announced while it looks for one.
 *
 * Invariants: a command is sent again only if it changes nothing but its own connection. Every other one is rejected.
 */
import { EventEmitter } from 'node:events';

interface Command {
  readonly name: string;
  readonly args: unknown[];
  readonly inTransaction?: boolean;
  readonly promise: Promise<unknown>;
  resolve(reply: unknown): void;
  reject(error: Error): void;
}
type CommandClass = new (name: string, args: unknown[], options: { replyEncoding: string }) => Command;
type Item = { command: Command; select: number };
type Queue = { shift(): Item | undefined; unshift(item: Item): void; peekFront(): Item | undefined };

interface Options {
  readonly autoResendUnfulfilledCommands?: boolean;
  readonly autoResubscribe?: boolean;
  readonly [setUpOption]?: (client: Client) => void;
}

/** The parts of a `Redis` that are used here. They are the same in versions 5 and 6. */
interface Client {
  readonly options: Options;
  readonly connector: { failoverDetector?: { readonly isDisconnected: boolean; cleanup(): void } | null };
  readonly status: string;
  /** Sent, and not answered. */
  readonly commandQueue: Queue;
  /** Not sent yet. */
  readonly offlineQueue: Queue;
  setStatus(status: string, detail?: unknown): void;
}

const setUpOption = 'distributedSetUp';
/** The options of the clients that are set up. Each client has its own copy. */
const setUpClients = new WeakSet<Options>();
const handshake = /^(hello|auth|select|client|readonly|info)$/;

const isRepeatable = (item?: Item): boolean =>
  item !== undefined && /^([ps]?(un)?subscribe|select)$/i.test(item.command.name) && !item.command.inTransaction;

/** A new command, because ioredis remembers how many of the replies to a SUBSCRIBE have arrived. */
function repetitionOf({ command, select }: Item): Item {
  const next = new (command.constructor as CommandClass)(command.name, command.args, { replyEncoding: 'utf8' });
  next.promise.then(command.resolve, command.reject);
  // Version 5 does not handle the rejection of the commands that it sends by itself.
  command.promise.catch(() => {});
  return { command: next, select };
}

/** The error with which version 6 rejects such a command. */
const aborted = (): Error =>
  Object.assign(new Error('Command aborted due to connection close'), { name: 'AbortError' });

function setUp(client: Client): void {
  if (setUpClients.has(client.options) || !client.setStatus) return;
  setUpClients.add(client.options);
  const resendsAll = client.options.autoResendUnfulfilledCommands;
  /** They wait outside the client's queues, which it empties after `maxRetriesPerRequest` or a failed handshake. */
  const repeated: Item[] = [];
  const lost: Item[] = [];

  function takeUnanswered(): void {
    const { commandQueue, offlineQueue } = client;
    const wasReady = client.status === 'ready';
    for (let item = commandQueue.shift(); item; item = commandQueue.shift()) {
      // ioredis drops an interrupted handshake. A rejection would make it reject all waiting commands too.
      if (!wasReady && handshake.test(item.command.name)) continue;
      if (isRepeatable(item)) repeated.push(repetitionOf(item));
      else lost.push(item);
    }
    // A connection that was half-closed when it became ready has left its resubscription here.
    while (wasReady && isRepeatable(offlineQueue.peekFront())) repeated.push(repetitionOf(offlineQueue.shift()!));
  }

  // The events of these states come a tick later, when ioredis has already sent or emptied its queues.
  const { setStatus } = client;
  client.setStatus = (status, detail) => {
    if (status === 'close') {
      if (!resendsAll) takeUnanswered();
      // The detector of the closed connection would abort the lookup of the next one. Version 6 removes it by itself.
      // A second cleanup would leave timers that delay the end of the process.
      const { connector } = client;
      if (connector.failoverDetector?.isDisconnected === false) connector.failoverDetector.cleanup();
      connector.failoverDetector = null;
    }
    setStatus.call(client, status, detail);
    if (status === 'reconnecting') for (const { command } of lost.splice(0)) command.reject(aborted());
    if (status === 'ready') for (const item of repeated.splice(0).reverse()) client.offlineQueue.unshift(item);
    if (status === 'end')
      for (const { command } of [...lost.splice(0), ...repeated.splice(0)])
        command.reject(new Error('Connection is closed.'));
  };
}

/** Returns a client of a subclass of `Redis`, so that its duplicates are set up too. */
export function subclassedClient<R extends object>(Redis: new (options: never) => R, options: object): R {
  class DistributedRedis extends (Redis as unknown as new (options: object) => Client) {
    constructor(options: object) {
      super(options);
      setUp(this);
    }

    duplicate(override?: object): DistributedRedis {
      return new DistributedRedis({ ...this.options, ...override });
    }
  }
  return new DistributedRedis(options) as object as R;
}

/**
 * For the retry strategy, whose `this` are the options of a client that has lost its connection. If nothing has set it
 * up, as on Bun, which runs no hook, this fails it before it can hang or lose a subscription.
 */
export function mayReconnect(options: Options | undefined): boolean {
  if (!options || !('autoResubscribe' in options)) return true;
  if (options.autoResendUnfulfilledCommands || setUpClients.has(options)) return true;
  const fail = (problem: string) =>
    process.nextTick(() => {
      throw new Error(`${problem}; create it with createIoredis(Redis, addresses) of distributed/client`);
    });
  if (isVersion5(options)) {
    fail('this client of ioredis 5 cannot reconnect without losing commands');
    return false;
  }
  // Version 6 reads this option only for a subscriber. `duplicate` does not copy it, and gets the default.
  const get = () => {
    fail('this subscriber of ioredis can lose its subscriptions when it reconnects');
    return true;
  };
  if (Object.getOwnPropertyDescriptor(options, 'autoResubscribe')!.value)
    Object.defineProperty(options, 'autoResubscribe', { get, enumerable: false });
  return true;
}

/** Only version 6 has the option `protocol`. */
export const isVersion5 = (options: object): boolean => !('protocol' in options);

const isHooked = Symbol.for('distributed.ioredis');

/**
 * The option that sets up every client made with it, including those of `duplicate()`.
 *
 * ioredis passes its client to no option. But the client calls `EventEmitter.init` once it has its options, so this
 * hooks that function, as `node:domain` does. The hook is installed once per process, and changes no other emitter.
 */
export function hookOption(): object {
  const events = EventEmitter as unknown as { init(this: object, options: unknown): void; [isHooked]?: true };
  if (!events[isHooked]) {
    const { init } = events;
    events[isHooked] = true;
    events.init = function (options) {
      init.call(this, options);
      // An inherited `options` may be a getter that fails on an object under construction.
      if (Object.hasOwn(this, 'options')) (this as Client).options?.[setUpOption]?.(this as Client);
    };
  }
  return { [setUpOption]: setUp };
}
