/**
 * Every moment of an archive is consistent and complete, on real processes: under transfers and long scripts, through
 * kills of nodes and of `backup follow`, and an outage of the storage.
 */
import { mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { openStorage } from '../../../src/apps/archive/storage.js';
import { Client } from '../../../src/client/client.js';
import { Cluster, hangMs, Program, until } from '../../support/cluster.js';
import { listObjects } from './list-objects.js';
import { valuesAt } from './states.js';

const accounts = 10;
/** More keys than a script may write in one entry, so the script commits as a chain. */
const wideKeys = 2_500;
const transfer = `redis.call('DECRBY', KEYS[1], 7) redis.call('INCRBY', KEYS[2], 7) return redis.call('SET', ARGV[1], 1)`;
const longScript = `for i = 1, ${wideKeys} do redis.call('SET', 'wide:' .. i, ARGV[1]) end
  for i = 1, 300000 do end return redis.call('SET', ARGV[1], 1)`.replace('\n', '');

/**
 * Without an open feed, the nodes keep only a quarter of `--snapshot-log-bytes`. So the load pauses when this many
 * writes are not archived, however long `backup follow` takes to return. `progress` adds as many again at most.
 */
const backlog = { transfer: 50, script: 2 };
type Kind = keyof typeof backlog;

/** A write sets the key `id`. */
interface Write {
  readonly id: string;
  readonly sentMs: number;
  acknowledgedMs?: number;
}

const below = (limit: number): number => Math.floor(Math.random() * limit);

class Load {
  readonly writes: Write[] = [];
  readonly #cluster: Cluster;
  readonly #workers: Promise<void>[];
  readonly #archivedMs: () => Promise<number>;
  /** The number of writes before the last call of `progress`. */
  #progressFrom = 0;
  #isOver = false;

  constructor(cluster: Cluster, archivedMs: () => Promise<number>) {
    this.#archivedMs = archivedMs;
    this.#cluster = cluster;
    const account = () => `account:${below(accounts)}`;
    const transfers = () => this.#work('transfer', 10, () => [transfer, '2', account(), account()]);
    this.#workers = [transfers(), transfers(), this.#work('script', 300, () => [longScript, '0'])];
  }

  /** Waits until more writes of both kinds are acknowledged. */
  async progress(): Promise<void> {
    this.#progressFrom = this.writes.length;
    await until('writes succeed', hangMs, () => !this.#lacksProgress('transfer') && !this.#lacksProgress('script'));
  }

  #lacksProgress(kind: Kind): boolean {
    const recent = this.writes.slice(this.#progressFrom);
    return recent.filter(({ id, acknowledgedMs }) => acknowledgedMs && id.startsWith(kind)).length < backlog[kind];
  }

  async #unarchived(kind: Kind): Promise<number> {
    const archivedMs = await this.#archivedMs();
    return this.writes.filter((one) => one.id.startsWith(kind) && (one.acknowledgedMs ?? one.sentMs) >= archivedMs)
      .length;
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#workers);
  }

  async #work(kind: Kind, pauseMs: number, words: () => string[]): Promise<void> {
    let client: Client | undefined;
    for (; !this.#isOver; await sleep(pauseMs)) {
      if (!this.#lacksProgress(kind) && (await this.#unarchived(kind)) >= backlog[kind]) continue;
      try {
        client ??= await Client.connect(this.#cluster.node(1 + below(3)).address, 2_000, 20_000);
        const write: Write = { id: `${kind}:${this.writes.length}`, sentMs: Date.now() };
        this.writes.push(write);
        await client.command('EVAL', ...words(), write.id);
        write.acknowledgedMs = Date.now();
      } catch {
        client?.close();
        client = undefined;
      }
    }
    client?.close();
  }
}

function check(values: Record<string, string>, writes: readonly Write[], momentMs: number): void {
  const under = (prefix: string) => Object.keys(values).flatMap((key) => (key.startsWith(prefix) ? values[key]! : []));
  expect(under('account:').reduce((sum, balance) => sum + Number(balance), 0)).toBe(0);
  const wide = under('wide:');
  expect([wide.length, new Set(wide).size, values[wide[0]!]]).toEqual([wideKeys, 1, '1']);
  const lost = writes.filter(({ id, acknowledgedMs = Infinity }) => acknowledgedMs < momentMs && !(id in values));
  const early = writes.filter(({ id, sentMs }) => sentMs > momentMs && id in values);
  expect({ momentMs, lost, early }).toEqual({ momentMs, lost: [], early: [] });
}

it('an archive written during kills and a storage outage restores a consistent state at 20 random times', async () => {
  const cluster = await Cluster.start({ args: ['--snapshot-log-bytes', '2MiB'] });
  onTestFinished(() => cluster.stop());
  await cluster.leader();
  const path = (name: string): string => join(cluster.directory, name);
  const mount = (name: string): void => {
    symlinkSync(path(name), path('next'));
    renameSync(path('next'), path('archive'));
  };
  mkdirSync(path('volume'));
  writeFileSync(path('broken'), '');
  mount('volume');
  const archive = { storage: await openStorage(path('volume')), keys: {} };
  const at = cluster.nodes.map(({ address }) => address).join();
  const follow = () => new Program(['backup', 'follow', path('archive'), '--at', at, '--interval', '1s']);
  const stored = (kind: string, sinceMs = Date.now()) =>
    until(`a ${kind} is stored`, hangMs, async () =>
      (await listObjects(archive.storage)).some((object) => object.kind === kind && object.dateMs > sinceMs),
    );

  const load = new Load(cluster, async () => {
    const segments = (await listObjects(archive.storage)).filter(({ kind }) => kind === 'segment');
    return Math.max(0, ...segments.map(({ dateMs }) => dateMs));
  });
  onTestFinished(() => load.stop());
  await load.progress();
  let follower = follow();
  onTestFinished(() => follower.signal('SIGKILL'));
  await stored('base', 0);
  const fromMs = Date.now();
  for (const victim of [await cluster.leader(), ...cluster.nodes]) {
    await victim.kill();
    await load.progress();
    await stored('segment');
    await victim.start();
  }
  expect(follower.exit, follower.stderr).toBeUndefined();
  follower.signal('SIGKILL');
  await load.progress();
  follower = follow();
  await stored('segment');
  await stored('segment');
  mount('broken');
  await until('the outage is logged', hangMs, () => follower.stderr.includes('cannot write'));
  await load.progress();
  mount('volume');
  await load.progress();
  const toMs = Date.now();
  await stored('segment');
  await load.stop();

  // The archive never lacked more log than the nodes keep, so no moment may lie in a gap.
  for (let i = 0; i < 20; i++) {
    const momentMs = fromMs + below(toMs - fromMs);
    check(await valuesAt(archive, { until: momentMs }), load.writes, momentMs);
  }
}, 600_000);
