/**
 * Workload: several users change and renew the keys of a declared prefix, which is trimmed by its size, or fills a
 * small store. An administrator changes the kind of its history, erases the values of one key, and, if no other
 * workload runs, declares and removes a history of all keys.
 *
 * Each write is conditional on a counter, raises it by one, and gives the other keys values that follow from it. So the
 * model of any revision is a function of its counter, also after a write whose outcome is unknown, or a REVERT.
 *
 * Checked: each revision reads back as the model has it; an acknowledged write is at its revision, with its author; the
 * changes skip no value of the counter; `compacted` comes only below the floor, or after a restore; and exactly the
 * values that a trim has named are erased.
 */
import { type ClusterRequest, encodeRequest } from '../../../src/shared/protocol/cluster.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import type { Plan } from '../plan.js';
import { countReply, outcomeOf, startWorker, textOf, type WorkloadContext } from './worker.js';

type Done = () => void;
type Value = string | null | readonly ['erased'];
type State = Record<string, Value>;

interface Change {
  readonly revision: number;
  readonly author: string | null;
  readonly type: string;
  readonly key: string;
  readonly value: Value;
  readonly previous: Value;
}

const target = { request: 'history', prefix: btoa('past/') } as const;
const range = 'past/m/ past/m0';
const [counter, signature, brief] = ['past/m/n', 'past/m/by', 'past/m/brief'];
const writers = ['ann', 'bob'];
const reverter = 'undo';
const renewer = 'ttl';
const secret = 'past/m/0';
/** About 30 writes. */
const trimmedBytes = 30_000;
const allKeys = { request: 'history' } as const;
/** Deleting these takes more than the reserve of a small store. */
const fillerKeys = Array.from({ length: 2_800 }, (_, n) => `past/x/${n}`);

/** The keys after write `n`. It changes two of them. Renewals share the longer values. */
function modelOf(n: number): State {
  const lastWrite = (slot: number): number => n - ((n + 3 - slot) % 3);
  const value = (write: number): string | null =>
    write <= 0 || write % 4 === 0 ? null : `${write}`.padEnd(write % 2 === 0 ? write % 90 : 300, 'v');
  return {
    [counter]: n === 0 ? null : `${n}`,
    ...Object.fromEntries([0, 1, 2].map((i) => [`past/m/${i}`, value(lastWrite(i))])),
  };
}

function fail(text: string): never {
  throw new Violation('history', text);
}

export class History {
  readonly #context: WorkloadContext;
  readonly #acknowledged: { readonly revision: number; readonly n: number; readonly user: string }[] = [];
  #isDeclared = false;
  #fillsStore = false;
  #fills = 0;
  /** The highest revision up to which the values of `secret` may be erased, and up to which they must be. */
  readonly #erased = { asked: 0, confirmed: 0 };
  readonly counts = {
    'old states read': 0,
    'old changes read': 0,
    'compacted reads': 0,
    reverts: 0,
    'renewals read': 0,
    'erased values read': 0,
    'histories changed': 0,
  };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start({ hasSmallStore = false, workloads }: Plan): void {
    this.#fillsStore = hasSmallStore;
    const run = (burst: (client: SimClient, done: Done) => void, restMs: number): void =>
      startWorker(
        this.#context,
        (client, done) => (this.#isDeclared ? burst(client, done) : done()),
        'line',
        restMs,
        true,
      );
    startWorker(
      this.#context,
      (client, done) => (this.#isDeclared ? done() : this.#declare(client, done)),
      'line',
      300,
      true,
    );
    for (const user of writers)
      run((client, done) => this.#as(user, client, done, () => this.#write(user, client, done)), 150);
    run((client, done) => this.#as(reverter, client, done, () => this.#revert(client, done)), 2_500);
    run((client, done) => this.#readState(client, done), 200);
    run((client, done) => this.#readChanges(client, done), 300);
    run((client, done) => this.#as(renewer, client, done, () => this.#renew(client, done)), 200);
    run((_, done) => this.#administer(workloads.length === 1, done), 700);
    if (hasSmallStore) run((client, done) => this.#fill(client, done), 1_200);
    if (hasSmallStore) this.#removeAtEnd();
  }

  #ask(request: ClusterRequest, then: (reply?: string) => void): void {
    const { stage, random } = this.#context;
    const client = stage.cluster.client([...stage.leaders][0] ?? random.pick(stage.nodes));
    client.send(encodeRequest(request).trimEnd(), (reply) => {
      client.close();
      then(reply);
    });
  }

  /** This fails until it reaches a leader whose cluster has the data version, and databases. */
  #declare(client: SimClient, done: Done): void {
    const addUsers = ([user, ...rest]: readonly string[]): void => {
      this.#isDeclared = user === undefined;
      if (user === undefined) done();
      else
        client.send(`ACL SETUSER ${user} on nopass allkeys allchannels +@all`, (ok) =>
          ok === 'OK' ? addUsers(rest) : done(),
        );
    };
    this.#ask({ ...target, action: 'add', maxBytes: this.#maxBytes }, (reply) => {
      if (reply === '{"done":true}') addUsers([...writers, reverter, renewer]);
      else if (reply?.includes('databases enable')) this.#ask({ request: 'databases' }, done);
      else done();
    });
  }

  get #maxBytes(): number {
    return this.#fillsStore ? 2 ** 30 : trimmedBytes;
  }

  /** A history of all keys would change what other workloads may expect of a full store, and of etcd's API. */
  #administer(isAlone: boolean, done: Done): void {
    const { random } = this.#context;
    const before = this.#acknowledged.at(-random.integer(1, 8))?.revision ?? 0;
    const maxBytes = this.#maxBytes;
    const requests: ClusterRequest[] = [
      { ...target, action: 'add', isWindow: true, maxBytes },
      { ...target, action: 'add', keepMs: 0, maxBytes },
      { ...target, action: 'trim', prefix: btoa(secret), isOneKey: true, before },
    ];
    if (isAlone)
      requests.push(
        { ...allKeys, action: 'add' },
        { ...allKeys, action: 'add', keepMs: 0, maxBytes: 3 * trimmedBytes },
        { ...allKeys, action: 'add', except: [{ prefix: btoa(random.pick(['past/x/', 'past/x/', secret])) }] },
        { ...allKeys, action: 'remove' },
      );
    const request = random.pick(requests);
    const erased = 'before' in request ? before : 0;
    this.#erased.asked = Math.max(this.#erased.asked, erased);
    this.#ask(request, (reply) => {
      if (reply === '{"done":true}') {
        this.#erased.confirmed = Math.max(this.#erased.confirmed, erased);
        this.counts['histories changed']++;
      }
      done();
    });
  }

  #renew(client: SimClient, done: Done): void {
    const { random } = this.#context;
    const key = `past/m/${random.integer(0, 2)}`;
    client.send(random.chance(0.2) ? `PERSIST ${key}` : `EXPIRE ${key} ${random.integer(1e8, 2e8)}`, done);
  }

  /** Whether a value that was read for a revision stands for the expected one. */
  #isRight(key: string, revision: number, found: Value | undefined, expected: Value | undefined): boolean {
    if (!Array.isArray(found)) return (found ?? null) === expected;
    this.counts['erased values read']++;
    return key === secret && revision < this.#erased.asked && expected !== null;
  }

  /** The run ends with writes, for which the store needs space. */
  #removeAtEnd(): void {
    const context = this.#context;
    const later = (then: Done) => context.stage.cluster.clients.timers.after(500, then);
    const remove = (history: typeof allKeys, then: Done): void =>
      this.#ask({ ...history, action: 'remove' }, (reply) =>
        later(reply === '{"done":true}' ? then : () => remove(history, then)),
      );
    const removeBoth = (): void => remove(allKeys, () => remove(target, () => context.active--));
    const wait = (): void => (context.active === 1 ? removeBoth() : void later(wait));
    context.active++;
    later(wait);
  }

  #as(user: string, client: SimClient, done: Done, then: Done): void {
    client.send(`AUTH ${user} any`, (reply) => (reply === 'OK' ? then() : done()));
  }

  #write(user: string, client: SimClient, done: Done, firstClauses = ''): void {
    const { random, counts } = this.#context;
    client.send(`GET ${counter}`, (reply) => {
      const old = textOf(reply);
      if (old === undefined) return done();
      const n = Number(old) + 1;
      const key = `past/m/${n % 3}`;
      const value = modelOf(n)[key] as string | null;
      const writes = [['SET', counter, `${n}`], ['SET', signature, user], value ? ['SET', key, value] : ['DEL', key]];
      const calls = writes.map((args) => `redis.call('${args.join("','")}')`).join(' ');
      const script = `if (redis.call('GET','${counter}') or '0') == '${n - 1}' then ${calls} end`;
      const condition = old === null ? `IFREV ${counter} 0` : `IFVALUE ${counter} ${old}`;
      const expiring = random.chance(0.2) ? ` SETPX ${brief} ${n} 200` : '';
      const line =
        firstClauses === '' && random.chance(0.3)
          ? `EVAL "${script}" 0`
          : `ATOMIC ${condition} ${firstClauses}${writes.flat().join(' ')}${expiring}`;
      client.send(line, (answer) => {
        countReply(counts, answer);
        const revision = Number(/^\{"revision":(\d+)/.exec(answer ?? '')?.[1]);
        if (revision) this.#acknowledged.push({ revision, n, user });
        done();
      });
    });
  }

  /** The fillers are deleted by a write of the model, whose own changes then find no space. */
  #fill(client: SimClient, done: Done): void {
    const user = writers[0]!;
    if (this.#fills++ % 2 === 0) client.send(`ATOMIC SET ${fillerKeys.join(' 1 SET ')} 1`, done);
    else this.#as(user, client, done, () => this.#write(user, client, done, `DEL ${fillerKeys.join(' DEL ')} `));
  }

  /** Sends a command about a recent write, and passes its reply on unless it is an error. */
  #about(
    client: SimClient,
    done: Done,
    lineOf: (revision: number) => string,
    check: (reply: string, at: number) => void,
  ) {
    const at = this.#acknowledged.length - 1 - this.#context.random.integer(0, Math.min(40, this.#acknowledged.length));
    const { revision } = this.#acknowledged[Math.max(at, 0)] ?? {};
    if (revision === undefined) {
      done();
      return;
    }
    client.send(lineOf(revision), (reply) => {
      if (/^ERR (failed|no-history|syntax|internal)/.test(reply ?? '')) fail(`${lineOf(revision)} gave ${reply}`);
      if (reply?.startsWith('ERR compacted this history begins')) return this.#checkFloor(client, revision - 1, done);
      if (outcomeOf(reply) === 'acknowledged') check(reply!, Math.max(at, 0));
      done();
    });
  }

  #checkFloor(client: SimClient, revision: number, done: Done): void {
    this.counts['compacted reads']++;
    client.send('HISTORY LIST', (reply) => {
      type Listed = { prefix: string; floor: number; bytes: number };
      const histories = outcomeOf(reply) === 'acknowledged' ? (JSON.parse(reply!) as Listed[]) : [];
      const history = histories.find(({ prefix }) => btoa(prefix) === target.prefix);
      if (history && history.floor <= revision)
        fail(`revision ${revision} was refused, but the floor is ${history.floor}`);
      if (history && !this.#fillsStore && history.bytes < trimmedBytes / 2)
        fail(`only ${history.bytes} bytes are kept`);
      done();
    });
  }

  #revert(client: SimClient, done: Done): void {
    this.#about(
      client,
      done,
      (revision) => `REVERT ${range} ${revision}`,
      () => this.counts.reverts++,
    );
  }

  #readState(client: SimClient, done: Done): void {
    const before = this.#context.random.integer(0, 1);
    this.#about(
      client,
      done,
      (revision) => `HISTORY RANGE ${range} ${revision - before}`,
      (reply, at) => {
        const { revision, n, user } = this.#acknowledged[at]!;
        const state: State = Object.fromEntries((JSON.parse(reply) as { entries: [string, string][] }).entries);
        const expected = { ...modelOf(n - before), ...(before === 0 && { [signature]: user }) };
        for (const [key, value] of Object.entries(expected))
          if (!this.#isRight(key, revision - before, state[key], value))
            fail(`${key} at revision ${revision - before} is ${state[key]}, not ${value}`);
        this.counts['old states read']++;
      },
    );
  }

  #readChanges(client: SimClient, done: Done): void {
    const { confirmed } = this.#erased;
    this.#about(
      client,
      done,
      (revision) => `HISTORY CHANGES ${range} ${revision} LIMIT 1000`,
      (reply, at) => {
        const {
          changes,
          revision: last,
          key,
        } = JSON.parse(reply) as { changes: Change[]; revision: number; key: string | null };
        for (const { key, revision, previous } of changes)
          if (key === secret && revision <= confirmed && typeof previous === 'string')
            fail(`the value that revision ${revision} has replaced is not erased`);
        const byRevision = new Map<number, Change[]>();
        for (const change of changes)
          if (key === null || change.revision < last)
            byRevision.set(change.revision, [...(byRevision.get(change.revision) ?? []), change]);
        const state = modelOf(this.#acknowledged[at]!.n);
        for (const [revision, made] of byRevision) this.#checkRevision(state, revision, made);
        const first = this.#acknowledged[at]!.revision;
        for (const { revision, user } of this.#acknowledged.slice(at))
          if (revision > first && revision < last && byRevision.get(revision)?.[0]?.author !== user)
            fail(`the write of ${user} at revision ${revision} is not among the changes`);
        this.counts['old changes read'] += changes.length;
      },
    );
  }

  /** Applies the changes of one revision to `state`. */
  #checkRevision(state: State, revision: number, changes: readonly Change[]): void {
    const [{ author, type }] = changes as [Change];
    const former = Number(state[counter]);
    for (const { key, value, previous } of changes) {
      if (key in state && !this.#isRight(key, revision - 1, previous, state[key]))
        fail(`${key} was ${state[key]} before ${revision}, not ${previous}`);
      if (key !== brief && key !== signature) state[key] = value;
    }
    const signer = changes.find(({ key }) => key === signature)?.value;
    const expectedAuthor = type === 'expire' ? null : author === reverter || author === renewer ? author : signer;
    if (changes.some((change) => change.author !== expectedAuthor))
      fail(`revision ${revision} has the author ${author}`);
    if (author === renewer) this.counts['renewals read']++;
    const keepsCounter = type === 'expire' || author === renewer;
    const n = author === reverter ? Number(state[counter]) : keepsCounter ? former : former + 1;
    const model = modelOf(n);
    if (Object.keys(state).some((key) => !this.#isRight(key, revision, state[key], model[key])))
      fail(`revision ${revision} is not the state after write ${n}`);
    Object.assign(state, model);
  }
}
