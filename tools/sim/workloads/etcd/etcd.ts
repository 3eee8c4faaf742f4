/**
 * Workload: clients of etcd's API, beside clients of the line protocol on the same keys. The history is small, so that
 * watchers meet its floor.
 *
 * Checked: single keys are linearizable; a write's reply has the revision and counters that ranges and events show
 * later; watches keep their guarantees (watcher.ts); and the keys of a lease go together, not before its TTL has
 * passed, and in the end.
 */
import { encodeRequest } from '../../../../src/shared/protocol/cluster.js';
import { type Answer, checkLinearizable, type Invocation, type Operation } from '../../check/linearizability.js';
import { Violation } from '../../check/violation.js';
import { answerOf } from '../registers.js';
import { countReply, startWorker, type WorkloadContext } from '../worker.js';
import { EtcdClient, EtcdError, type Response } from './client.js';
import { type Acknowledged, fail, isSame, Watcher } from './watcher.js';

const usesPerKey = 100;
const historyBytes = 150_000;
const leaseSeconds = 2;
/** Errors after which nothing has happened. */
const refusals = /no leader|server stopped|database space exceeded/;
const hotKeys = ['etcd/hot.a', 'etcd/hot.b'];

const put = (key: string, value: string, lease = 0) => ({ request_put: { key, value, lease } });
const get = (key: string) => ({ request_range: { key } });
const prefixOf = (key: string) => ({ key, range_end: `${key.slice(0, -1)}0` });

export class Etcd {
  readonly counts = {
    'etcd events': 0,
    'etcd progress': 0,
    'etcd compactions': 0,
    'etcd old reads': 0,
    'etcd leases ended': 0,
  };
  readonly #context: WorkloadContext;
  readonly #operations: Operation[] = [];
  readonly #acknowledged: Acknowledged[] = [];
  readonly #watchers: Watcher[] = [];
  #isDeclared = false;
  #uses = 0;
  #leases = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    const context = this.#context;
    if (context.stage.nodes.every(({ store }) => store === 'js')) return;
    startWorker(context, (_, done) => (this.#isDeclared ? done() : this.#declare(done)), 'line', 300);
    startWorker(
      context,
      (client, done) => {
        const call: Invocation = context.random.chance(0.5) ? { kind: 'get' } : { kind: 'set', value: `${this.#uses}` };
        if (!this.#isDeclared) return done();
        const record = this.#begin(call);
        client.send(call.kind === 'set' ? `SET ${record.key} ${call.value}` : `GET ${record.key}`, (reply) => {
          const outcome = countReply(context.counts, reply);
          if (outcome !== 'refused') record.end(outcome === 'unknown' ? undefined : answerOf(call, reply!));
          done();
        });
      },
      'line',
      150,
    );
    for (let n = 0; n < 2; n++) this.#loop(100, (client) => this.#useRegister(client));
    this.#loop(250, (client) => Promise.all([0, 1, 2].map(() => this.#writeHotKeys(client))));
    this.#loop(300, (client) => this.#readOldRevision(client));
    // A fault costs a holder its lease and seconds of waiting, so one holder would seldom see a lease end.
    for (let n = 0; n < 5; n++) this.#loop(300, (client) => this.#holdLease(client));
    this.#loop(6_000, (client) => client.call('Compact', { revision: this.#acknowledged.at(-20)?.revision ?? 1 }));
    for (const { key, range_end } of [
      prefixOf('etcd/'),
      prefixOf('etcd/lease/'),
      { key: hotKeys[0]!, range_end: '' },
    ]) {
      const watcher = new Watcher(key, range_end, this.counts);
      this.#watchers.push(watcher);
      this.#loop(400, (client) => this.#watch(client, watcher));
    }
  }

  /** This fails until it reaches a leader whose cluster has the data version, and databases. */
  #declare(done: () => void): void {
    const { stage, random } = this.#context;
    const client = stage.cluster.client([...stage.leaders][0] ?? random.pick(stage.nodes));
    const request = { request: 'history', action: 'add', prefix: btoa('etcd/'), maxBytes: historyBytes } as const;
    client.send(encodeRequest(request).trimEnd(), (reply) => {
      client.close();
      this.#isDeclared = reply === '{"done":true}';
      if (!reply?.includes('databases enable')) return done();
      const other = stage.cluster.client([...stage.leaders][0] ?? random.pick(stage.nodes));
      other.send(encodeRequest({ request: 'databases' }).trimEnd(), () => {
        other.close();
        done();
      });
    });
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.#context.stage.cluster.clients.timers.after(ms, resolve));
  }

  #client(): EtcdClient {
    const { stage, random } = this.#context;
    const client = new EtcdClient(stage.cluster, random.pick(stage.nodes.filter(({ store }) => store !== 'js')));
    client.timeoutMs = 4_000;
    return client;
  }

  #loop(restMs: number, work: (client: EtcdClient) => Promise<unknown>): void {
    const context = this.#context;
    const run = async (): Promise<void> => {
      for (context.active++; !context.over; await this.#sleep(context.random.between(0, 2 * restMs)))
        if (this.#isDeclared)
          await work(this.#client()).catch((error: Error) => {
            // Faults explain the first two codes, and the workload's compactions the third.
            if (!(error instanceof EtcdError && [8, 14, 11].includes(error.code))) throw error;
          });
      context.active--;
    };
    run().catch((error: Error) =>
      context.stage.fail(error instanceof EtcdError ? new Violation('etcd', error.message) : error),
    );
  }

  /** `end` takes undefined for an unknown outcome. */
  #begin(call: Invocation) {
    const { world } = this.#context.stage;
    const key = `etcd/register/${Math.floor(this.#uses++ / usesPerKey)}`;
    const operation = { client: this.#uses, key, call, invoked: world.now };
    const end = (answer: Answer | undefined): void => {
      if (answer !== undefined) this.#operations.push({ ...operation, returned: world.now, answer });
      else if (call.kind !== 'get') this.#operations.push({ ...operation, returned: undefined, answer: null });
    };
    return { key, end };
  }

  async #useRegister(client: EtcdClient): Promise<void> {
    const { random, counts } = this.#context;
    const value = `${this.#uses}`;
    const expected = `${this.#uses - random.integer(1, 4)}`;
    const call = random.pick<Invocation>([
      { kind: 'get' },
      { kind: 'get' },
      { kind: 'set', value },
      { kind: 'del' },
      { kind: 'setnx', value },
      { kind: 'cas', expected, value },
    ]);
    const { key, end } = this.#begin(call);
    try {
      const { header, answer } = await this.#invoke(client, key, call);
      if (call.kind !== 'get' && answer) this.#acknowledged.push({ revision: header.revision, key });
      counts.acknowledged++;
      end(answer);
    } catch (error) {
      if (!refusals.test((error as Error).message)) end(undefined);
      throw error;
    }
  }

  async #invoke(
    client: EtcdClient,
    key: string,
    call: Invocation,
  ): Promise<Pick<Response, 'header'> & { answer: Answer }> {
    const answered = async (name: string, request: object, answerOf: (response: Response) => Answer) => {
      const response = await client.call(name, request);
      return { header: response.header, answer: answerOf(response) };
    };
    if (call.kind === 'set') return answered('Put', { key, value: call.value }, () => true);
    if (call.kind === 'del') return answered('DeleteRange', { key }, ({ deleted }) => deleted);
    if (call.kind === 'setnx' || call.kind === 'cas') {
      const compare = [
        call.kind === 'cas' ? { key, target: 'VALUE', value: call.expected } : { key, target: 'CREATE' },
      ];
      return answered('Txn', { compare, success: [put(key, call.value)] }, ({ succeeded }) => succeeded);
    }
    const valueIn = ({ kvs }: Response): Answer => kvs[0]?.value ?? null;
    if (this.#context.random.chance(0.7)) return answered('Range', { key }, valueIn);
    return answered('Txn', { success: [get(key)] }, ({ responses }) => valueIn(responses[0]!.response_range));
  }

  /** Writes keys, and notes them as the transaction itself has read them. */
  async #write(client: EtcdClient, keys: readonly string[], lease = 0): Promise<void> {
    const value = `${this.#uses}`.padEnd(this.#context.random.integer(1, 200), '.');
    const success = [...keys.map((key) => put(key, value, lease)), ...keys.map(get)];
    const { header, responses } = await client.call('Txn', { success });
    for (const { response_range } of responses.slice(keys.length)) {
      const [kv] = response_range.kvs;
      if (kv?.mod_revision !== header.revision) fail(`a write at ${header.revision} has read ${JSON.stringify(kv)}`);
      this.#acknowledged.push({ revision: header.revision, key: kv.key, kv });
    }
  }

  /** Several of these share a round. */
  async #writeHotKeys(client: EtcdClient): Promise<void> {
    if (this.#context.random.chance(0.85)) return this.#write(client, hotKeys);
    const { header, prev_kvs } = await client.call('DeleteRange', {
      key: 'etcd/hot',
      range_end: 'etcd/hou',
      prev_kv: true,
    });
    for (const { key } of prev_kvs) this.#acknowledged.push({ revision: header.revision, key });
  }

  async #readOldRevision(client: EtcdClient): Promise<void> {
    const { revision, key, kv } = this.#acknowledged.at(-this.#context.random.integer(1, 40)) ?? {};
    if (!kv) return;
    const { kvs } = await client.call('Range', { ...prefixOf('etcd/'), revision });
    const found = kvs.find((one) => one.key === key);
    if (!isSame(found, kv)) fail(`${JSON.stringify(kv)} reads back as ${JSON.stringify(found)}`);
    this.counts['etcd old reads']++;
  }

  async #holdLease(client: EtcdClient): Promise<void> {
    const { stage, random } = this.#context;
    const ID = ++this.#leases;
    const keys = ['a', 'b'].map((end) => `etcd/lease/${ID}.${end}`);
    const ttlMs = 1_000 * leaseSeconds * (1 - stage.maxDrift) - 10;
    let earliestEnd = stage.world.now + ttlMs;
    const hasEnded = (): void => {
      if (stage.world.now < earliestEnd) fail(`lease ${ID} has ended ${earliestEnd - stage.world.now} ms early`);
      this.counts['etcd leases ended']++;
    };
    try {
      await client.call('LeaseGrant', { ID, TTL: leaseSeconds });
      await this.#write(client, keys, ID);
    } catch (error) {
      if (error instanceof EtcdError && error.code === 5) return hasEnded();
      throw error;
    }
    for (let renewals = random.integer(0, 4); !this.#context.over; renewals--) {
      await this.#sleep(random.between(100, 900));
      const sentAt = stage.world.now;
      const { TTL } = renewals > 0 ? await this.#client().call('LeaseKeepAlive', { ID }) : { TTL: 0 };
      if (TTL > 0) earliestEnd = sentAt + ttlMs;
      const { count } = await this.#client().call('Range', {
        key: keys[0],
        range_end: `${keys[1]}\0`,
        count_only: true,
      });
      if (count === 1) fail(`lease ${ID} has lost one of its two keys`);
      if (count === 0) return hasEnded();
    }
  }

  /** Follows one node for a while. The client sometimes stops reading, and asks for its progress. */
  async #watch(client: EtcdClient, watcher: Watcher): Promise<void> {
    const { random } = this.#context;
    let hasEnded = false;
    const stream = await watcher.resume(client, () => {
      hasEnded = true;
    });
    for (let turns = random.integer(1, 12); turns > 0 && !hasEnded && !this.#context.over; turns--) {
      stream.setPaused(random.chance(0.2));
      if (random.chance(0.6)) stream.send({ progress_request: {} });
      await this.#sleep(random.between(0, 600));
    }
    stream.close();
  }

  async check(): Promise<void> {
    const verdict = checkLinearizable(this.#operations);
    if (!verdict.linearizable) throw new Violation('linearizability', verdict.story);
    for (const watcher of this.#watchers) watcher.check(this.#acknowledged);
    const { cluster, members } = this.#context.stage;
    const node = members.find(({ store }) => store !== 'js');
    if (!node || this.#leases === 0) return;
    await cluster.sleep(1_000 * leaseSeconds + 1_500);
    let left: number | undefined;
    for (let tries = 0; left !== 0 && tries < 20; tries++) {
      void new EtcdClient(cluster, node).call('Range', prefixOf('etcd/lease/')).then(
        ({ count }) => {
          left = count;
        },
        () => {},
      );
      await cluster.sleep(500);
    }
    if (left !== 0) fail(`${left} keys have outlived their leases`);
  }
}
