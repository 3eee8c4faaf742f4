/** Reads the rates of commands, the slow logs and the long requests of all members, while a page asks for them. */
import type { Activity, Bytes, LongRequest, SlowRequest } from './api.js';
import { Link } from './link.js';
import type { Monitor } from './monitor.js';
import { Subjects } from './scripts.js';

const maxSlowEntries = 100;
/** Command rates are averaged over at most this period. */
const windowMs = 5_000;
const minSpanMs = 500;
/** Commands that the web UI itself polls with, which are left out of the rates. */
const ownCommands = new Set(['status', 'metrics', 'info', 'slowlog']);

type SlowEntry = readonly [id: number, seconds: number, micros: number, args: Bytes[], address: string, name: Bytes];

interface Reading {
  readonly atMs: number;
  readonly calls: ReadonlyMap<string, number>;
}

export class ActivityReader {
  readonly #monitor: Monitor;
  readonly #subjects = new Subjects();
  readonly #readings = new WeakMap<Link, Reading[]>();
  /** A separate connection for slow calls: SLOWLOG RUNNING waits for unresponsive members, SCRIPT SHOW for a leader. */
  #longTimeoutLink: Link | undefined;

  constructor(monitor: Monitor) {
    this.#monitor = monitor;
  }

  async read(): Promise<Activity> {
    const results = await Promise.allSettled([...this.#monitor.links()].map(([id, link]) => this.#readNode(id, link)));
    const nodes = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    if (nodes.length === 0) throw (results[0] as PromiseRejectedResult).reason;
    const sums = new Map<string, number>();
    for (const [name, rate] of nodes.flatMap(({ rates }) => rates ?? [])) sums.set(name, (sums.get(name) ?? 0) + rate);
    const slow = nodes.flatMap((one) => one.slow).sort((a, b) => b.time - a.time);
    return {
      rates: nodes.some(({ rates }) => rates) ? [...sums].sort((a, b) => b[1] - a[1]) : null,
      slow: slow.slice(0, maxSlowEntries),
      missing: this.#monitor.cluster.members.map(({ id }) => id).filter((id) => !nodes.some(({ node }) => node === id)),
    };
  }

  async running(): Promise<LongRequest[]> {
    const requests = await this.#getLongTimeoutLink().read<LongRequest[]>('SLOWLOG', 'RUNNING');
    return requests.sort((a, b) => b['holds-reservation'] - a['holds-reservation']);
  }

  close(): void {
    this.#longTimeoutLink?.close();
  }

  #getLongTimeoutLink(): Link {
    const { address } = this.#monitor.link();
    if (this.#longTimeoutLink?.address !== address) {
      this.#longTimeoutLink?.close();
      this.#longTimeoutLink = new Link(address);
    }
    return this.#longTimeoutLink;
  }

  async #readNode(node: number, link: Link) {
    const entries = await link.read<SlowEntry[]>('SLOWLOG', 'GET', maxSlowEntries);
    const slow = entries.map(([id, seconds, micros, args, address, name]): SlowRequest => {
      this.#subjects.learn(this.#getLongTimeoutLink(), args);
      const [subject, client] = [this.#subjects.of(args), `${address} ${name}`.trim()];
      return { subject, node, id, time: 1_000 * seconds, ms: micros / 1_000, args, client };
    });
    const lines = (await link.read<string>('INFO', 'commandstats')).matchAll(/^cmdstat_(.+?):calls=(\d+)/gm);
    const reading = { atMs: performance.now(), calls: new Map(Array.from(lines, ([, name, n]) => [name!, Number(n)])) };
    const readings = [
      ...(this.#readings.get(link) ?? []).filter(({ atMs }) => reading.atMs - atMs < windowMs),
      reading,
    ];
    this.#readings.set(link, readings);
    return { node, slow, rates: ratesOf(readings[0]!, reading) };
  }
}

function ratesOf(before: Reading, reading: Reading): Activity['rates'] {
  const spanMs = reading.atMs - before.atMs;
  if (spanMs < minSpanMs) return null;
  return [...reading.calls].flatMap(([name, calls]) => {
    const oldCalls = before.calls.get(name) ?? 0;
    // A lower count means that a restart or CONFIG RESETSTAT has reset the counter.
    const newCalls = calls < oldCalls ? calls : calls - oldCalls;
    return newCalls === 0 || ownCommands.has(name) ? [] : [[name, (1_000 * newCalls) / spanMs] as const];
  });
}
