/** Runs one cell on one program, in a simulated cluster of three nodes. */
import type { SimCluster } from '../../src/sim/sim.js';
import type { Call, Cell, Context } from './cell.js';
import type { Program } from './programs.js';
import { Totals } from './totals.js';

/** Work that has not ended this long after the load counts as the error `hung`. */
const drainMs = 60_000;

export interface Measurement {
  readonly succeeded: number;
  /** The number of errors, by code. */
  readonly errors: Readonly<Record<string, number>>;
  /** Successful calls per simulated second, while the load lasted. */
  readonly perSecond: number;
  /** Wrong results, such as a total that differs from the confirmed calls. */
  readonly wrong: readonly string[];
}

class Run implements Context {
  readonly totals = new Totals();
  readonly random;
  readonly #cluster: SimCluster;
  readonly #cell: Cell;
  readonly #clients;
  readonly #stop = new AbortController();
  readonly shutdown = this.#stop.signal;
  readonly #errors: Record<string, number> = {};
  readonly #wrong = new Set<string>();
  #isLoaded = true;
  #succeeded = 0;
  #inFlight = 0;

  constructor(cluster: SimCluster, cell: Cell) {
    this.#cluster = cluster;
    this.#cell = cell;
    this.random = cluster.random;
    // A client's random numbers come from its host, so clients of one host would back off in step.
    this.#clients = Array.from({ length: cell.clients ?? 1 }, (_, i) => {
      const host = cluster.world.addHost(`application${i}`);
      const { network } = cluster.world;
      if (cell.clientDelayMs)
        for (const node of cluster.nodes)
          network.between(host, node.host, {
            ...network.conditions,
            delayMs: [cell.clientDelayMs, cell.clientDelayMs],
          });
      return cluster.db({ ...cell.options, host });
    });
  }

  readonly db = (caller = 0) => this.#clients[caller % this.#clients.length]!;
  readonly isLoaded = (): boolean => this.#isLoaded;
  readonly wrong = (text: string): void => void this.#wrong.add(text);
  readonly spawn = (work: Promise<unknown>): void => void this.#track(work);

  /** Unlike `cluster.sleep`, this adds no condition that the world would check after every event. */
  readonly sleep = async (ms: number): Promise<void> => {
    if (ms > 0) await new Promise<void>((resolve) => this.#cluster.world.schedule(ms, undefined, 'sleep', resolve));
  };

  async measure(): Promise<Measurement> {
    const { application, durationMs, maxCalls, failoverAtMs } = this.#cell;
    const { world } = this.#cluster;
    const leader = await this.#cluster.leader();
    await Promise.all(this.#clients.map((db) => db.get('connected')));
    const call = await application(this);
    const startMs = world.now;
    if (failoverAtMs !== undefined) void this.sleep(failoverAtMs).then(() => this.#cluster.kill(leader));
    void this.#startLoad(call);
    await world.play(() => this.#succeeded >= maxCalls, durationMs);
    this.#isLoaded = false;
    const perSecond = (this.#succeeded / (world.now - startMs)) * 1_000;
    if (!(await world.play(() => this.#inFlight === 0, drainMs))) this.#errors.hung = this.#inFlight;
    const [succeeded, errors] = [this.#succeeded, { ...this.#errors }];
    this.#stop.abort();
    const wrongTotals = await this.totals.verify(this.#cluster.db());
    return { succeeded, errors, perSecond, wrong: [...this.#wrong, ...wrongTotals] };
  }

  async #startLoad(call: Call): Promise<void> {
    const { load } = this.#cell;
    const callOnce = (caller: number) => this.#track(call(caller).then(() => this.#succeeded++));
    const loop = async (caller: number): Promise<void> => {
      // The pause keeps simulated time going if calls fail at once.
      while (this.#isLoaded) if (!(await callOnce(caller))) await this.sleep(10);
    };
    if ('callers' in load) for (let caller = 0; caller < load.callers; caller++) void loop(caller);
    else
      for (let caller = 0; this.#isLoaded; caller++) {
        void callOnce(caller);
        await this.sleep(1_000 / load.perSecond);
      }
  }

  /** Resolves with whether the work has succeeded. */
  async #track(work: Promise<unknown>): Promise<boolean> {
    this.#inFlight++;
    try {
      await work;
      return true;
    } catch (error) {
      const { code } = error as { code?: unknown };
      // Any other error is a mistake of the application, which would otherwise fail alike on both programs, and pass.
      if (typeof code !== 'string') this.wrong(`a call threw ${error}`);
      else this.#errors[code] = (this.#errors[code] ?? 0) + 1;
      return false;
    } finally {
      this.#inFlight--;
    }
  }
}

/** The same program, cell and seed always give the same measurement. */
export async function measure({ simulate }: Program, cell: Cell, seed: number): Promise<Measurement> {
  let measurement: Measurement = { succeeded: 0, errors: {}, perSecond: 0, wrong: [] };
  try {
    const { memoryBytes } = cell;
    const options = memoryBytes ? { memoryBytes, memoryLimitBytes: memoryBytes / 8 } : {};
    await simulate({ seed, options }, async (cluster) => {
      cluster.onWarning = () => {};
      const { network } = cluster.world;
      if (cell.roundTripMs)
        network.conditions = { ...network.conditions, delayMs: [cell.roundTripMs * 0.45, cell.roundTripMs * 0.55] };
      if (cell.bytesPerMs) network.conditions = { ...network.conditions, bytesPerMs: cell.bytesPerMs };
      measurement = await new Run(cluster, cell).measure();
    });
    return measurement;
  } catch (error) {
    return { ...measurement, wrong: [...measurement.wrong, `the run failed: ${error}`] };
  }
}
