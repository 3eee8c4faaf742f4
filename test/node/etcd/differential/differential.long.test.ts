/** Our nodes beside a real etcd 3.5. docs/guides/etcd.md lists the differences, which these tests avoid or map. */
import { beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { hangMs, until } from '../../../support/cluster.js';
import { sized } from '../../../support/size.js';
import { shell } from '../../../system/deploy/programs.js';
import { type Call, type Message, replyOf, Stream } from '../support/client.js';
import { installed } from '../support/programs.js';
import { change, everyKey, Pair, revisionOf } from './pair.js';
import { runSequence } from './sequence.js';
import type { Side } from './side.js';
import { Watches } from './watches.js';

const seeds = (first: number, count: number): number[] => Array.from({ length: count }, (_, i) => first + i);
const steps = 1_000;

let pair: Pair;

function expectOutcomes(outcomes: readonly string[]): void {
  const seen = [...pair.outcomes.keys()];
  expect(outcomes.filter((outcome) => !seen.some((one) => new RegExp(outcome).test(one)))).toEqual([]);
}

/** The fields of a reply, with the types of their values, and of a list only its first element. */
function typesOf(value: unknown): unknown {
  if (Array.isArray(value)) return value.slice(0, 1).map(typesOf);
  if (typeof value !== 'object' || value === null) return typeof value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, typesOf(field)]));
}

async function expectSame(read: (side: Side) => Promise<unknown>): Promise<void> {
  const [theirs, ours] = await pair.both(read);
  expect(ours).toEqual(theirs);
}

describe('without users', () => {
  beforeAll(async () => {
    pair = await Pair.start();
    return () => pair.stop();
  });
  beforeEach(() => pair.reset());

  describe('random sequences', () => {
    it.each(seeds(1, sized(10, 100)))('get the same replies and events: seed %i', (seed) =>
      runSequence(pair, seed, steps));

    it('have reached each outcome', () => {
      expectOutcomes([
        ...['Range', 'Put', 'DeleteRange', 'Txn', 'Compact', 'Watch'].map((call) => `/${call}: ok`),
        ...['Grant', 'Revoke', 'KeepAlive', 'TimeToLive', 'Leases'].map((call) => `/Lease${call}: ok`),
        ...['Range', 'Txn', 'Compact'].flatMap((call) => [`${call}: .*compacted`, `${call}: .*future revision`]),
        ...['Range', 'Put', 'DeleteRange', 'Txn'].map((call) => `${call}: .*key is not provided`),
        ...['key not found', 'lease not found', 'value is provided', 'lease is provided'].flatMap((error) => [
          `Put: .*${error}`,
          `Txn: .*${error}`,
        ]),
        ...['Lock', 'Unlock', 'Campaign', 'Proclaim', 'Resign', 'Leader'].map((call) => `/${call}: ok`),
        ...['Lock: .*lease not found', 'Proclaim: .*not leader', 'Leader: .*no leader', '"leader" field'],
        'duplicate key',
        'too many operations',
        'lease already exists',
        'too large lease TTL',
        'Revoke: .*lease not found',
        'Watch: compacted',
        'Watch: .*duplicate watch ID',
        'Watch: .*range is empty',
        'events',
      ]);
    });
  });

  it.each<[string, Call, Message]>([
    ['a request above 1.5 MiB', 'KV/Put', { key: 'a', value: 'x'.repeat(1_600_000) }],
    ['a request just below 1.5 MiB', 'KV/Put', { key: 'a', value: 'x'.repeat(1_570_000) }],
    ['an empty transaction', 'KV/Txn', {}],
    ['an empty operation', 'KV/Txn', { success: [{}] }],
    ['a negative revision', 'KV/Range', { key: 'a', revision: -1 }],
    ['a compaction of revision 0', 'KV/Compact', {}],
    ['a TTL of 0', 'Lease/LeaseGrant', { ID: 7 }],
    ['a negative TTL', 'Lease/LeaseGrant', { ID: 7, TTL: -5 }],
    ['the revocation of lease 0', 'Lease/LeaseRevoke', {}],
    ['the renewal of lease 0', 'Lease/LeaseKeepAlive', {}],
    ['a login', 'Auth/Authenticate', { name: 'root', password: 'secret' }],
  ])('answers %s alike', async (_, call, body) => {
    await pair.send({ call, body });
  });

  it.each<[Call, Message]>([
    ['Cluster/MemberList', {}],
    ['Maintenance/Status', {}],
    ['Maintenance/Alarm', {}],
  ])("answers %s with all of etcd's fields", async (call, body) => {
    for (const isJson of [false, true]) {
      const [theirs, ours] = await pair.both(async (side) => typesOf(await side.send({ call, body, isJson })));
      expect(ours).toMatchObject(theirs as object);
    }
  });

  it('says that no login is needed', async () => {
    await expectSame(async (side) => (await side.send({ call: 'Auth/AuthStatus', body: {} })).enabled);
  });

  it('names itself and the leader among the members, and accepts Defragment', async () => {
    await pair.both(async (side) => {
      const { members } = await side.send({ call: 'Cluster/MemberList', body: {} });
      const urlOf = (id: unknown) => (members as Message[]).find(({ ID }) => ID === id)?.clientURLs;
      const leader = await side.members.leader();
      for (const client of side.clients) {
        const status = await client.call('Maintenance/Status', {});
        expect(status.version).toMatch(/^3\.5\./);
        expect(urlOf((status.header as Message).member_id)).toEqual([`http://${client.address}`]);
        expect(urlOf(status.leader)).toEqual([`http://${leader.address}`]);
        expect((await client.call('Maintenance/Defragment', {})).failure).toBeUndefined();
      }
    });
  });

  it('ends a lease with all its keys in one revision', async () => {
    const watches = await Watches.open(pair, 1);
    onTestFinished(() => watches.close());
    await watches.create({ ...everyKey, prev_kv: true });
    await pair.send({ call: 'Lease/LeaseGrant', body: { ID: 7, TTL: 8 } });
    const success = ['e', 'c'].map((key) => ({ request_put: { key, lease: 7 } }));
    await pair.send({ call: 'KV/Txn', body: { success } });
    await pair.both(async (side) => {
      const revision = await until('the lease ends', hangMs, async () => {
        const reply = await side.send({ call: 'KV/Range', body: { key: 'c' } });
        return reply.count === '0' && revisionOf(reply);
      });
      // The present revision may be past that of the deletion, which only its event shows.
      const stream = side.client().stream('Watch/Watch');
      stream.write({ create_request: side.resolve({ key: 'c', start_revision: change(1, 1) }) });
      await stream.next();
      const [event] = (await stream.next()).events as { kv: { mod_revision: string } }[];
      stream.close();
      side.changes.push(BigInt(event!.kv.mod_revision));
      expect(side.changes.at(-1)).toBeLessThanOrEqual(revision);
    });
    await watches.compareEvents();
    await pair.send({ call: 'Lease/LeaseTimeToLive', body: { ID: 7 } });
  });

  it.each([true, false])('splits a large revision only on request: fragment is %s', async (fragment) => {
    for (const key of ['a', 'c', 'e']) await pair.send({ call: 'KV/Put', body: { key, value: key.repeat(1e6) } });
    await pair.send({ call: 'KV/DeleteRange', body: everyKey });
    await expectSame(async (side) => {
      const stream = side.client().stream('Watch/Watch');
      onTestFinished(stream.close);
      const watcher = { ...everyKey, start_revision: change(4), prev_kv: true, fragment };
      stream.write({ create_request: side.resolve(watcher) });
      await stream.next();
      const counts: number[] = [];
      for (let isLast = false; !isLast; ) {
        const message = await stream.next();
        counts.push((message.events as unknown[]).length);
        isLast = !message.fragment;
      }
      return { isSplit: counts.length > 1, events: counts.reduce((sum, count) => sum + count) };
    });
  });

  it('holds back the events of a watcher until its future start', async () => {
    await pair.both(async (side) => {
      const stream = side.client().stream('Watch/Watch');
      onTestFinished(stream.close);
      const start = side.changes[0]! + 20n;
      stream.write({ create_request: { key: btoa('c'), start_revision: `${start}` } });
      expect(await stream.next()).toMatchObject({ created: true, canceled: false });
      let revision = 0n;
      while (revision < start) revision = revisionOf(await side.send({ call: 'KV/Put', body: { key: 'c' } }));
      expect((await stream.next()).events).toMatchObject([{ kv: { mod_revision: `${revision}` } }]);
    });
  });

  it('reports progress to an idle watcher that has asked for it', async () => {
    await pair.send({ call: 'KV/Range', body: { key: 'a' } });
    await expectSame(async (side) => {
      const stream = side.client().stream('Watch/Watch');
      onTestFinished(stream.close);
      for (const progress_notify of [false, true])
        stream.write({ create_request: { key: btoa('c'), progress_notify } });
      const messages = [await stream.next(), await stream.next(), await stream.next()];
      expect(messages[2]).toMatchObject({ watch_id: '1', created: false, events: [] });
      return messages.map((message) => side.normalize(message));
    });
  });

  describe('the JSON gateway', () => {
    it.each([
      ['names in camel case', 'kv/range', '{"key":"AA==","rangeEnd":"AA==","keysOnly":true}'],
      ['numbers for enumerations', 'kv/range', '{"key":"YQ==","sort_order":2,"sort_target":1}'],
      ['an unknown field', 'kv/range', '{"key":"YQ==","colour":1}'],
      ['null for a field', 'kv/range', '{"key":"YQ==","limit":null}'],
      ['an empty body', 'lease/leases', ''],
      ['the older path of a list', 'kv/lease/leases', '{}'],
      ['the older path of a revocation', 'kv/lease/revoke', '{"ID":5}'],
      ['the older path of a TTL', 'kv/lease/timetolive', '{"ID":5}'],
    ])('takes %s', async (_, path, body) => {
      await expectSame(async (side) => {
        const response = await side.client().fetch(path, body);
        return [response.status, response.headers.get('content-type'), side.normalize(await replyOf(response))];
      });
    });

    it.each([
      ['broken JSON', 'kv/range', '{"key":'],
      ['broken Base64', 'kv/range', '{"key":"!"}'],
      ['text for a number', 'kv/range', '{"key":"YQ==","limit":"many"}'],
      ['an unknown path', 'kv/nothing', '{}'],
    ])('refuses %s with the same status', async (_, path, body) => {
      await expectSame(async (side) => (await side.client().fetch(path, body)).status);
    });

    it('takes a 64-bit id as a JSON number, as Patroni sends it', async () => {
      await expectSame(async (side) => {
        const response = await side.client().fetch('lease/grant', '{"ID":9007199254740993,"TTL":1000}');
        return side.normalize(await replyOf(response));
      });
    });

    it.each(['/version', '/health'])('answers GET %s with the same fields', async (path) => {
      await expectSame(async (side) => typesOf(await (await fetch(`http://${side.client().address}${path}`)).json()));
    });

    it('streams a watch as lines', async () => {
      const streams = new Map<Side, Stream>();
      await pair.both(async (side) => {
        const body = JSON.stringify({ create_request: side.resolve({ ...everyKey, prev_kv: true }) });
        const reader = (await side.client().fetch('watch', body)).body!.getReader();
        const stream = new Stream(
          () => expect.unreachable(),
          () => void reader.cancel(),
        );
        onTestFinished(stream.close);
        streams.set(side, stream);
        void (async () => {
          // Patroni takes each chunk for whole messages.
          for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read())
            for (const line of Buffer.from(chunk.value).toString().split('\n')) if (line) stream.add(JSON.parse(line));
        })();
      });
      const expectSameMessage = () => expectSame(async (side) => side.normalize(await streams.get(side)!.next()));
      await expectSameMessage();
      await pair.send({ call: 'KV/Put', body: { key: 'a', value: '1' } });
      await expectSameMessage();
      await pair.send({ call: 'KV/DeleteRange', body: { key: 'a' } });
      await expectSameMessage();
    });
  });
});

/** `app` may read and write under `a` and the key `g`, read under `c`, and write under `e`. */
async function addUsers(side: Side): Promise<void> {
  const { ours } = side.members;
  if (ours) {
    const client = await ours.node(1).connect();
    const replies = await client.askAll([
      'ACL SETUSER root on >secret ~* +@all',
      'ACL SETUSER app on >secret ~a* ~g %R~c* %W~e* +@all -@admin',
    ]);
    expect(replies).toEqual(['OK', 'OK']);
    void client.ask('ACL SETUSER default off').catch(() => {});
    await client.closed;
    return;
  }
  const script = `
    etcdctl role add app
    etcdctl role grant-permission app --prefix readwrite a
    etcdctl role grant-permission app readwrite g
    etcdctl role grant-permission app --prefix read c
    etcdctl role grant-permission app --prefix write e
    etcdctl user add app:secret
    etcdctl user grant-role app app
    etcdctl user add root:secret
    etcdctl auth enable`;
  const env = { PATH: `${installed('etcd')}:/usr/bin`, ETCDCTL_ENDPOINTS: side.client().address };
  await shell(script, { cwd: '/', env });
}

describe('with users', () => {
  beforeAll(async () => {
    pair = await Pair.start();
    pair.user = 'root';
    await pair.both(async (side) => {
      await addUsers(side);
      for (const client of side.clients)
        await until(
          'a login is needed',
          hangMs,
          async () => !!(await client.call('KV/Range', { key: 'YQ==' })).failure,
        );
      side.tokens.set('stranger', 'not.valid');
    });
    return () => pair.stop();
  });

  // etcd's tokens end after five minutes without a use.
  beforeEach(async () => {
    await pair.both(async (side) => {
      for (const name of ['root', 'app']) {
        const { token } = await side.send({ call: 'Auth/Authenticate', body: { name, password: 'secret' } });
        side.tokens.set(name, token as string);
      }
    });
    await pair.reset();
  });

  it.each(seeds(1_001, sized(4, 40)))('random sequences get the same replies and events: seed %i', (seed) =>
    runSequence(pair, seed, steps, ['app', 'app', 'app', 'app', 'app', 'app', 'nobody', 'stranger']));

  it('random sequences have reached each refusal', () => {
    expectOutcomes([
      ...['Range', 'Put', 'DeleteRange', 'Txn', 'Watch', 'LeaseRevoke', 'LeaseTimeToLive'].map(
        (call) => `${call}: .*permission denied`,
      ),
      'user name is empty',
      'invalid auth token',
    ]);
  });

  it.each([
    ['a wrong password', { name: 'app', password: 'wrong' }],
    ['an unknown user', { name: 'other', password: 'secret' }],
    ['no name', {}],
  ])('refuses a login with %s alike', async (_, body) => {
    for (const isJson of [false, true]) await pair.send({ call: 'Auth/Authenticate', body, isJson, user: 'nobody' });
  });

  it('says that a login is needed', async () => {
    await expectSame(async (side) => (await side.send({ call: 'Auth/AuthStatus', body: {}, user: 'root' })).enabled);
  });
});
