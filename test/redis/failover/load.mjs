/**
 * Writes with clients for Redis while nodes die: `node load.mjs TITLE,TITLE… ADDRESS…` (writers.mjs). Answers each line
 * of its input when a new write of every client is acknowledged, with the ms that each took. When the input ends, it
 * prints what became of the writes. Both are JSON.
 */
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { writerOf } from './writers.mjs';

// The sentinel client of node-redis 5 logs an error if an election takes long. Standard output is for the answers.
const answer = console.log;
console.log = console.error;

const [titles, ...addresses] = process.argv.slice(2);
const nodes = addresses.map((address) => {
  const [host, port] = address.split(':');
  return { host, port: Number(port) };
});

/**
 * The scripts of one connection run one after the other. If a slow disk takes fewer than a client sends, all of them
 * time out in the end, and redlock sends one more for each that does. So a client has a bounded number in flight.
 */
const maxOpen = 20;
const timeoutMs = 5_000;

class Load {
  open = 0;
  lastError = 'none';
  kept = [];
  begun = 0;
  /** Counts the increments of the counter. */
  counted = 0;
  acknowledged = 0;
  /** The newest write that was acknowledged. */
  newest = -1;

  constructor(title, writer) {
    this.title = title;
    this.writer = writer;
    // As in a server, a request does not wait for those before it.
    this.timer = setInterval(() => this.begin(), 50);
  }

  async begin() {
    if (this.open === maxOpen) return;
    this.open++;
    await Promise.race([this.write(this.begun++), sleep(timeoutMs)]);
    this.open--;
  }

  /** Each write is a new key, or one more for the counter. */
  async write(n) {
    const { writer, title } = this;
    const counts = !writer.set || (writer.incr && n % 2 === 0);
    if (counts) this.counted++;
    try {
      await (counts ? writer.incr(`${title}:counter`) : writer.set(`${title}:${n}`, String(n)));
      if (counts) this.acknowledged++;
      else this.kept.push(n);
      this.newest = Math.max(this.newest, n);
    } catch (error) {
      this.lastError = error.message;
      // These say that nothing happened.
      if (counts && /^(CLUSTERDOWN|TRYAGAIN) /.test(error.message)) this.counted--;
    }
  }

  async wentOn() {
    const [first, since] = [this.begun, performance.now()];
    while (this.newest < first) {
      if (performance.now() - since > 60_000)
        throw new Error(`${this.title} does not go on; last error: ${this.lastError}`);
      await sleep(10);
    }
    return [this.title, Math.round(performance.now() - since)];
  }

  async end() {
    await this.wentOn();
    clearInterval(this.timer);
    const { title, acknowledged, counted } = this;
    const kept = [...this.kept];
    const lost = [];
    while (kept.length > 0) {
      const some = kept.splice(0, 100);
      const values = await Promise.all(some.map((n) => this.read(n)));
      lost.push(...some.filter((n, i) => values[i] !== String(n)));
    }
    return { title, acknowledged, counted, lost, count: Number((await this.read('counter')) ?? 0) };
  }

  /** The client may have lost its last connection. */
  async read(name) {
    for (;;) {
      try {
        return await this.writer.get(`${this.title}:${name}`);
      } catch {
        await sleep(50);
      }
    }
  }
}

const loads = await Promise.all(titles.split(',').map(async (title) => new Load(title, await writerOf(title, nodes))));
// A client of a single node waits until that is back.
const searching = loads.filter(({ title }) => !title.includes('single'));
for await (const _ of createInterface({ input: process.stdin }))
  answer(JSON.stringify(await Promise.all(searching.map((load) => load.wentOn()))));
answer(JSON.stringify(await Promise.all(loads.map((load) => load.end()))));
process.exit(0);
