/**
 * A simulated world: one queue of events, and hosts with clocks of their own.
 *
 * ## Concept
 *
 * Everything that happens later is an event: a timer, the arrival of a chunk, the end of a disk write. `run` takes the
 * event with the lowest (time, sequence), sets the time to it, and calls its callback, until no event is due. Nothing
 * else calls back, and every random choice comes from the seed of the world. So the seed determines everything, and a
 * test can repeat any run. Time costs nothing: an idle hour takes only as long as its events.
 *
 * A host is one machine with one process. It can be killed (the process dies, and its machine closes the sockets), lose
 * power (the other hosts do not notice), be paused and resumed (as by SIGSTOP: the machine still receives bytes), and
 * be restarted. Each start is a new *life*. Events from an earlier life are never called.
 *
 * ## Invariants
 *
 * - Events at the same time are called in the order in which they were scheduled.
 * - A host schedules its events, and those of its disk, through `host.timers`. So they end with the host.
 * - Two worlds with the same seed and the same calls from outside have the same `traceHash`.
 *
 * ## Caveats
 *
 * Callbacks take no time, so a host is infinitely fast. If a callback throws, `run` throws that error. `run` and
 * `runUntil` are synchronous, so no promise callback can run meanwhile. `play` lets them run.
 */
import type { Clock, Disk, Env, Network, Random, Timer, Timers } from '../../shared/env/env.js';
import { secretsWith } from '../../shared/env/real-secrets.js';
import { EventQueue, type SimEvent } from './event-queue.js';
import { diskOfProcess } from './host-disk.js';
import { SimNetwork } from './network.js';
import { SeededRandom } from './random.js';
import { simThreads } from './threads.js';
import { Trace } from './trace.js';

/** The wall-clock time at which the world begins: 2025-01-01. */
const EPOCH_MS = 1_735_689_600_000;
/** `go` lets promise callbacks run at least once per this many simulated milliseconds. */
const SLICE_MS = 20;
/** Simulated time to hash a password. */
const passwordHashMs = 50;
/** With more events than this at one moment, the simulation is in an endless loop. */
const MAX_EVENTS_AT_ONCE = 1_000_000;

interface Wait {
  readonly condition: () => boolean;
  readonly until: number;
  readonly resolve: (holds: boolean) => void;
  readonly reject: (error: unknown) => void;
}

export class World {
  readonly seed: number | string;
  /** For random choices of the world, such as delays and losses, and of the test. */
  readonly random: SeededRandom;
  readonly network: SimNetwork;
  readonly #events = new EventQueue();
  readonly #hosts = new Map<string, SimHost>();
  readonly #trace = new Trace();
  /** The simulated time since the world began, in ms. */
  now = 0;
  #eventsAtSameTime = 0;
  #playing = false;
  /** The calls of `play` that have not returned. */
  #waits: Wait[] = [];
  /** The number of events so far, and its limit. Each KiB that a process reads counts as an event, too. */
  events = 0;
  mostEvents = Number.POSITIVE_INFINITY;
  /** The number of asynchronous tasks, such as node starts, for which `go` runs promise callbacks after every event. */
  unsettled = 0;
  /** Set by an event that may settle promises: `go` lets their callbacks run before the next event. */
  settlesNext = false;
  /** How often each kind of injected disk or network fault has occurred. */
  readonly struck = new Map<string, number>();
  /** Called for each event, before its callback. */
  observe: ((time: number, host: string, what: string) => void) | undefined;

  constructor(seed: number | string) {
    this.seed = seed;
    this.random = new SeededRandom(`${seed}/world`);
    this.network = new SimNetwork(this);
  }

  /** A hash of all events so far: their time, host and kind, and the bytes that were read from the network. */
  get traceHash(): string {
    return this.#trace.hash;
  }

  /** Adds a host, which runs at once. Other hosts dial it by its name. */
  addHost(name: string): SimHost {
    if (this.#hosts.has(name)) throw new Error(`there is a host ${name} already`);
    const host = new SimHost(this, name);
    this.#hosts.set(name, host);
    return host;
  }

  host(name: string): SimHost | undefined {
    return this.#hosts.get(name);
  }

  /** Calls `callback` in `ms` milliseconds, as an event of `host`, or of the world itself. */
  schedule(ms: number, host: SimHost | undefined, what: string, callback: () => void): SimEvent {
    return this.#events.push(this.now + Math.max(0, ms), host, what, callback);
  }

  /** Schedules an event again, for the present time. The same handle still cancels it. */
  again(event: SimEvent): void {
    this.#events.again(event, this.now);
  }

  /** Runs the world for `ms` milliseconds. */
  run(ms: number): void {
    this.#run(this.now + ms, () => false);
  }

  /**
   * Runs until `condition` holds, and checks it after each event. Returns false if it does not hold within
   * `deadlineMs`.
   */
  runUntil(condition: () => boolean, deadlineMs: number): boolean {
    return condition() || this.#run(this.now + deadlineMs, condition);
  }

  /**
   * Like `runUntil`, but for programs that await promises: after each event, all promise callbacks run before the next
   * event. A program must await only what comes from this world. Several calls may be open at once.
   */
  play(condition: () => boolean, deadlineMs: number): Promise<boolean> {
    return new Promise((resolve, reject) => {
      this.#waits.push({ condition, until: this.now + deadlineMs, resolve, reject });
      if (!this.#playing) void this.#drive();
    });
  }

  /** Runs events while a call of `play` is open. */
  async #drive(): Promise<void> {
    this.#playing = true;
    try {
      await flushPromises();
      while (this.#waits.length > 0) {
        if (this.#resolveWaits()) {
          await flushPromises();
          continue;
        }
        const until = this.#waits.reduce((earliest, wait) => Math.min(earliest, wait.until), Number.POSITIVE_INFINITY);
        if (!this.#step(until)) this.now = until;
        await flushPromises();
      }
    } catch (error) {
      for (const { reject } of this.#waits.splice(0)) reject(error);
    } finally {
      this.#playing = false;
    }
  }

  /** Resolves each wait whose condition holds or whose time is over. Returns true if there was one. */
  #resolveWaits(): boolean {
    const finishedWaits: { readonly wait: Wait; readonly holds: boolean }[] = [];
    const remainingWaits: Wait[] = [];
    for (const wait of this.#waits) {
      const holds = wait.condition();
      if (holds || this.now >= wait.until) finishedWaits.push({ wait, holds });
      else remainingWaits.push(wait);
    }
    this.#waits = remainingWaits;
    for (const { wait, holds } of finishedWaits) wait.resolve(holds);
    return finishedWaits.length > 0;
  }

  /**
   * Runs the world for `ms` milliseconds, for a program that works with callbacks. Promise callbacks run at the end of
   * each slice of time, and after each event only while `unsettled` is not 0. This is several times faster than `play`,
   * and just as deterministic.
   */
  async go(ms: number): Promise<void> {
    const until = this.now + ms;
    while (this.now < until) {
      const end = Math.min(until, this.now + SLICE_MS);
      while (this.#step(end)) {
        if (this.unsettled === 0 && !this.settlesNext) continue;
        this.settlesNext = false;
        await flushPromises();
      }
      this.now = end;
      await flushPromises();
    }
  }

  /** Counts a failure that the simulation has caused. */
  strike(what: string): void {
    this.struck.set(what, (this.struck.get(what) ?? 0) + 1);
  }

  /** Adds something that is not an event to the trace. */
  note(what: string, bytes?: Uint8Array): void {
    this.#trace.name(what);
    if (bytes === undefined) return;
    this.#trace.bytes(bytes);
    this.events += bytes.length >> 10;
  }

  #run(until: number, done: () => boolean): boolean {
    while (this.#step(until)) {
      if (done()) return true;
    }
    this.now = until;
    return false;
  }

  /** Runs the next event that is due by `until`. Returns false if there is none. */
  #step(until: number): boolean {
    const event = this.#events.pop(until);
    if (event === undefined) return false;
    this.#eventsAtSameTime = event.time > this.now ? 0 : this.#eventsAtSameTime + 1;
    if (this.#eventsAtSameTime > MAX_EVENTS_AT_ONCE)
      throw new Error(`time stands still at ${this.now} ms: ${event.what}`);
    this.now = Math.max(this.now, event.time);
    this.#dispatch(event);
    return true;
  }

  #dispatch(event: SimEvent): void {
    const { host } = event;
    if (host !== undefined && !host.takes(event)) return;
    if (++this.events > this.mostEvents) throw new Error(`a storm of events at ${this.now} ms: ${event.what}`);
    this.observe?.(this.now, host?.name ?? '', event.what);
    this.#trace.number(this.now);
    this.#trace.name(host?.name ?? '');
    this.#trace.name(event.what);
    event.callback();
  }
}

/** Resolves once the microtask queue is empty, by waiting for `setImmediate`. */
function flushPromises(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}

const noTimer: Timer = { cancel: () => {} };

/** A machine with one process. */
export class SimHost {
  readonly name: string;
  readonly world: World;
  /** The process incarnation: starts at 1 and increases with each crash. Each event belongs to one life. */
  life = 1;
  state: 'running' | 'paused' | 'killed' | 'off' = 'running';
  /** What the monotonic clock shows when the world begins. Set it before a program runs on the host. */
  uptimeMs = 0;
  /** Whether the system names its boots, as Linux does. Each loss of power ends a boot. */
  namesBoots = true;
  #boot = { id: 'first', at: 0 };
  /** The events that became due while the host was paused, in order. */
  #backlog: SimEvent[] = [];
  #clockRate = 1;
  #wallOffset = 0;
  /** The host time at which the machine was suspended. */
  #asleepSince: number | undefined;
  #sleptMs = 0;
  /** The host time at the world time `#baseWorldTime`. From there, it advances at `#clockRate`. */
  #baseHostTime = 0;
  #baseWorldTime = 0;
  /** A paused process uses no CPU time. */
  #pausedAt = 0;
  #pausedMs = 0;
  readonly clock: Clock = {
    monotonic: () => this.#hostTime() + this.uptimeMs,
    elapsed: () => this.#hostTime() + this.uptimeMs + this.#sleptMs,
    boot: () =>
      this.namesBoots
        ? { id: `${this.name}/${this.#boot.id}`, uptimeMs: this.clock.elapsed() - this.#boot.at }
        : undefined,
    cpu: () => this.#hostTime() - this.#pausedMs,
    wall: () => Math.floor(EPOCH_MS + this.#hostTime() + this.#wallOffset),
  };
  /** Timers that work in every life of the host, for parts that outlive a crash, such as its disk. */
  readonly timers: Timers = this.#timersOf(() => true);

  constructor(world: World, name: string) {
    this.world = world;
    this.name = name;
  }

  /** Whether packets reach the machine. */
  get reachable(): boolean {
    return this.state !== 'off' && this.#asleepSince === undefined;
  }

  /** Whether the process exists, running or paused. */
  get up(): boolean {
    return this.state === 'running' || this.state === 'paused';
  }

  /** The environment for a node on this host. It is valid only for the present life of the host. */
  env(disk: Disk): Env {
    const { life } = this;
    const random: Random = new SeededRandom(`${this.world.seed}/${this.name}/${life}`);
    const network: Network = this.world.network.on(this);
    const alive = (): boolean => this.life === life;
    const timers = this.#timersOf(alive);
    const secrets = secretsWith((call) => void timers.after(passwordHashMs, call));
    return {
      clock: this.clock,
      timers,
      random,
      secrets,
      network,
      disk: diskOfProcess(disk, alive),
      threads: simThreads(timers),
    };
  }

  /** From now on, the clock gains `drift` ms in each ms; 0.01 is one per cent fast. Active timers do not change. */
  drift(drift: number): void {
    this.#baseHostTime = this.#hostTime();
    this.#baseWorldTime = this.world.now;
    this.#clockRate = 1 + drift;
  }

  /** Moves the wall clock by `ms`, forward or back. */
  jump(ms: number): void {
    this.#wallOffset += ms;
  }

  /** Kills the process (kill -9). The machine closes its sockets. */
  kill(): void {
    this.#stop('killed');
    this.world.network.processDied(this);
  }

  /** Cuts the power. The machine sends nothing to its peers. */
  powerOff(): void {
    this.#stop('off');
    this.world.network.machineDied(this);
  }

  /** Begins a new life after `kill` or `powerOff`. The caller then starts the program. */
  restart(): void {
    if (this.up) throw new Error(`${this.name} is running`);
    if (this.state === 'off') this.#boot = { id: `${this.life}`, at: this.clock.elapsed() };
    this.state = 'running';
    this.world.note(`${this.name} starts`);
    this.world.network.retry();
  }

  /** Pauses the process (SIGSTOP). The machine still accepts connections and receives bytes. */
  pause(): void {
    if (this.state !== 'running') return;
    this.state = 'paused';
    this.#pausedAt = this.#hostTime();
  }

  /**
   * Suspends the whole machine until `resume`. It receives no packets, and its monotonic clock stops. Its wall clock
   * does not.
   */
  suspend(): void {
    if (this.state !== 'running') return;
    this.pause();
    this.#asleepSince = this.#hostTime();
  }

  /**
   * Continues the process (SIGCONT) or wakes the machine. Events that became due in the meantime happen now, in order.
   */
  resume(): void {
    if (this.state !== 'paused') return;
    if (this.#asleepSince !== undefined) {
      const sleptMs = this.#hostTime() - this.#asleepSince;
      this.#baseHostTime -= sleptMs;
      this.#wallOffset += sleptMs;
      this.#sleptMs += sleptMs;
      this.#asleepSince = undefined;
      this.world.network.retry();
    }
    this.#pausedMs += this.#hostTime() - this.#pausedAt;
    this.state = 'running';
    const backlog = this.#backlog;
    this.#backlog = [];
    for (const event of backlog) this.world.again(event);
  }

  /** Whether the event can happen now. If the host is paused, it keeps the event for later. */
  takes(event: SimEvent): boolean {
    if (event.life !== this.life) return false;
    if (this.state === 'paused') this.#backlog.push(event);
    return this.state === 'running';
  }

  #stop(state: 'killed' | 'off'): void {
    this.state = state;
    this.#asleepSince = undefined;
    this.#backlog = [];
    this.life++;
    this.world.note(`${this.name} ${state}`);
  }

  #hostTime(): number {
    return this.#baseHostTime + (this.world.now - this.#baseWorldTime) * this.#clockRate;
  }

  /** Creates timers for one process. A killed process's code may still run, but its new timers never fire. */
  #timersOf(alive: () => boolean): Timers {
    const after = (ms: number, what: string, callback: () => void): Timer =>
      alive() && this.up ? this.world.schedule(ms / this.#clockRate, this, what, callback) : noTimer;
    return {
      after: (ms, callback) => after(ms, 'timer', callback),
      every: (ms, callback) => {
        let timer: Timer;
        const scheduleNext = (): void => {
          timer = after(ms, 'interval', () => {
            scheduleNext();
            callback();
          });
        };
        scheduleNext();
        return { cancel: () => timer.cancel() };
      },
      defer: (callback) => void after(0, 'defer', callback),
    };
  }
}
