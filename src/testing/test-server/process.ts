/**
 * Stands in for the process of one node, which can be frozen or killed while other nodes on the thread go on.
 *
 * A node runs only when its `Env` calls it back, so this class's `env` passes every callback through `deliver`.
 *
 * Invariants: a frozen node gets its callbacks later, in their order. A killed node gets none, and leaves no timer,
 * socket or thread behind.
 */
import type { Env, Network, Socket, SocketHandlers, Threads, Timer } from '../../shared/env/env.js';

export class NodeProcess {
  readonly env: Env;
  readonly sockets = new Set<ProcessSocket>();
  /** The timers and threads to cancel at the end. */
  readonly #cancelOnKill = new Set<Timer>();
  /** Callbacks deferred while frozen. It is a set, so that an interval fires only once on resume. */
  readonly #deferredCallbacks = new Set<() => void>();
  #state: 'running' | 'frozen' | 'killed' = 'running';
  /** The node's accept callbacks, by port. */
  readonly #listeners = new Map<number, (socket: Socket) => void>();

  /** The caller listens on the node's ports, and passes connections to `accept`. */
  constructor(outer: Env) {
    const { timers, secrets } = outer;
    this.env = {
      ...outer,
      timers: {
        after: (ms, callback) => this.#timer((fire) => timers.after(ms, fire), callback, true),
        every: (ms, callback) => this.#timer((fire) => timers.every(ms, fire), callback, false),
        defer: (callback) => timers.defer(this.gated(callback)),
      },
      secrets: {
        ...secrets,
        stretch: (password, salt, cost, done) => secrets.stretch(password, salt, cost, this.gated(done)),
      },
      network: this.#network(outer.network),
      threads: this.#threads(outer.threads),
    };
  }

  get state(): 'running' | 'frozen' | 'killed' {
    return this.#state;
  }

  accept(port: number, socket: Socket): void {
    const accept = this.#listeners.get(port);
    if (accept) this.gated(accept)(new ProcessSocket(this, socket));
    else socket.destroy();
  }

  freeze(): void {
    this.#state = 'frozen';
    for (const socket of this.sockets) socket.updateFlowControl();
  }

  resume(): void {
    this.#state = 'running';
    for (const callback of this.#deferredCallbacks) callback();
    this.#deferredCallbacks.clear();
    for (const socket of this.sockets) socket.updateFlowControl();
  }

  kill(): void {
    this.#state = 'killed';
    this.#listeners.clear();
    this.#deferredCallbacks.clear();
    for (const owned of this.#cancelOnKill) owned.cancel();
    for (const socket of this.sockets) socket.destroy();
  }

  /** Wraps a callback so that it is deferred while the node is frozen, and dropped once it is killed. */
  gated<Args extends unknown[]>(callback: (...args: Args) => void): (...args: Args) => void {
    return (...args) => this.#deliver(() => callback(...args));
  }

  #deliver(callback: () => void): void {
    if (this.#state === 'running') callback();
    else if (this.#state === 'frozen') this.#deferredCallbacks.add(callback);
  }

  #timer(start: (fire: () => void) => Timer, callback: () => void, isOnce: boolean): Timer {
    const fire = (): void => {
      if (isOnce) this.#cancelOnKill.delete(timer);
      callback();
    };
    const timer = start(() => this.#deliver(fire));
    this.#cancelOnKill.add(timer);
    return {
      cancel: () => {
        timer.cancel();
        this.#cancelOnKill.delete(timer);
        this.#deferredCallbacks.delete(fire);
      },
    };
  }

  #network(network: Network): Network {
    return {
      ...network,
      listen: async (_, port, accept) => {
        this.#listeners.set(port, accept);
        return { port, close: () => void this.#listeners.delete(port) };
      },
      dial: (host, port, connected) => {
        const onConnect = this.gated(() => socket.isDestroyed || connected());
        const socket: ProcessSocket = new ProcessSocket(this, network.dial(host, port, onConnect));
        return socket;
      },
    };
  }

  #threads(threads: Threads): Threads {
    return {
      open: (task) => {
        const thread = threads.open(task);
        let stops = 0;
        const stop = (): void => {
          stops++;
          thread.stop();
        };
        this.#cancelOnKill.add({ cancel: stop });
        return {
          stop,
          call: (input, maxMs, done) => {
            const before = stops;
            // Drop a result that was deferred by a freeze if the node has stopped the thread meanwhile.
            const unlessStopped: typeof done = (result) => stops === before && done(result);
            thread.call(input, maxMs, this.gated(unlessStopped));
          },
        };
      },
    };
  }
}

/** A socket that reads nothing while its process is frozen, so that the sender feels back-pressure. */
class ProcessSocket implements Socket {
  readonly remote: string;
  isDestroyed = false;
  readonly #process: NodeProcess;
  readonly #socket: Socket;
  #handlers: SocketHandlers | undefined;
  #isPaused = false;

  constructor(process: NodeProcess, socket: Socket) {
    this.remote = socket.remote;
    this.#process = process;
    this.#socket = socket;
    process.sockets.add(this);
    socket.on({
      data: process.gated((bytes) => this.isDestroyed || this.#handlers?.data(bytes)),
      end: process.gated(() => this.isDestroyed || this.#handlers?.end()),
      drain: process.gated(() => this.isDestroyed || this.#handlers?.drain()),
      close: process.gated((error) => {
        process.sockets.delete(this);
        this.#handlers?.close(error);
      }),
    });
    this.updateFlowControl();
  }

  updateFlowControl(isPaused = this.#isPaused): void {
    this.#isPaused = isPaused;
    if (isPaused || this.#process.state !== 'running') this.#socket.pause();
    else this.#socket.resume();
  }

  get queued(): number {
    return this.#socket.queued;
  }

  get inFlight(): number | undefined {
    return this.#socket.inFlight;
  }

  readonly write: Socket['write'] = (bytes) => this.#socket.write(bytes);
  readonly writeCopy: Socket['writeCopy'] = (bytes, start, end) => this.#socket.writeCopy(bytes, start, end);
  readonly writeLatin1: Socket['writeLatin1'] = (text) => this.#socket.writeLatin1(text);
  readonly pause = (): void => this.updateFlowControl(true);
  readonly resume = (): void => this.updateFlowControl(false);
  readonly end = (): void => this.#socket.end();

  destroy(): void {
    this.isDestroyed = true;
    this.#socket.destroy();
  }

  on(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }
}
