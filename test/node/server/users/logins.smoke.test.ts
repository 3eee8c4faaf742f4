/** Checks of passwords: two at a time, shared by equal logins, and round-robin between users and addresses. */

import { expect, it } from 'vitest';
import { newUser, type User } from '../../../../src/core/replica/users/record.js';
import { digestOf, secretOf } from '../../../../src/core/replica/users/secrets.js';
import { Logins } from '../../../../src/node/server/users/logins.js';
import type { Secrets } from '../../../../src/shared/env/env.js';
import { realSecrets } from '../../../../src/shared/env/real-secrets.js';
import { fake } from '../../../support/fake.js';

const bytes = (text: string): Uint8Array => Buffer.from(text);
const random = { bytes: (n: number) => new Uint8Array(n).fill(7), float: () => 0 };

/** Logins whose slow checks end when the test says so. */
function setUp(users: readonly User[]) {
  const checks: { readonly password: string; readonly end: () => void }[] = [];
  const secrets: Secrets = {
    ...realSecrets,
    stretch: (password, salt, _cost, done) =>
      void checks.push({
        password: Buffer.from(password).toString(),
        end: () => done(realSecrets.digest(Buffer.concat([password, salt]))),
      }),
  };
  /** The pauses after wrong passwords, ms. They end at once. */
  const pauses: number[] = [];
  const after = (ms: number, done: () => void) => {
    pauses.push(ms);
    const immediate = setImmediate(done);
    return { cancel: () => clearImmediate(immediate) };
  };
  const kept = [...users];
  const logins = new Logins(
    fake({
      replica: { users: { find: (name) => kept.find((user) => user.name === name) } },
      localAdmin: { verifyProof: () => false },
      env: { secrets, random, clock: { monotonic: () => 0 }, timers: { after } },
    }),
  );
  return { logins, checks, pauses, kept };
}

async function userWith(name: string, password: string): Promise<User> {
  const secrets: Secrets = {
    ...realSecrets,
    stretch: (text, salt, _cost, done) => done(realSecrets.digest(Buffer.concat([text, salt]))),
  };
  return { ...newUser(name), isOn: true, secrets: [await secretOf({ secrets, random }, bytes(password))] };
}

const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Resolves when all has happened that can happen before check `at` ends. */
async function begun(checks: readonly unknown[], at: number): Promise<void> {
  for (let round = 0; round < 5; round++) await settle();
  expect(checks.length).toBeGreaterThan(at);
}

it('identical concurrent logins share one password check, and later logins reuse its result', async () => {
  const { logins, checks } = setUp([await userWith('app', 'secret')]);
  const all = Array.from({ length: 1_000 }, (_, i) => logins.check('app', bytes('secret'), `10.0.0.${i % 250}`));
  await settle();
  expect(checks).toHaveLength(1);
  checks[0]!.end();
  expect(new Set(await Promise.all(all))).toEqual(new Set([true]));
  expect(await logins.check('app', bytes('secret'), '10.0.1.1')).toBe(true);
  expect(checks).toHaveLength(1);
});

it('logins for the same user and address are checked in sequence, with a growing delay after each wrong password', async () => {
  const { logins, checks, pauses } = setUp([await userWith('app', 'secret')]);
  const wrong = Array.from({ length: 4 }, (_, i) => logins.check('app', bytes(`wrong ${i}`), '10.0.0.1'));
  const right = logins.check('app', bytes('secret'), '10.0.0.1');
  for (let at = 0; at < 5; at++) {
    await settle();
    await settle();
    expect(checks).toHaveLength(at + 1);
    checks[at]!.end();
  }
  expect(await Promise.all([...wrong, right])).toEqual([false, false, false, false, true]);
  // The queue of checks rests too, for as long as this clock says: not at all.
  expect(pauses.filter((ms) => ms > 0)).toEqual([250, 500, 1_000, 2_000]);
});

it('password guessers delay other users by at most one round of checks', async () => {
  const users = await Promise.all(Array.from({ length: 30 }, (_, i) => userWith(`user${i}`, 'other')));
  const { logins, checks } = setUp([...users, await userWith('app', 'secret')]);
  const wrong = users.map(({ name }) => logins.check(name, bytes(`wrong of ${name}`), '10.0.0.1'));
  await settle();
  const right = logins.check('app', bytes('secret'), '10.0.0.2');
  await settle();
  expect(checks).toHaveLength(2);
  for (let at = 0; at < 4; at++) {
    checks[at]!.end();
    await settle();
  }
  expect(await right).toBe(true);
  expect(checks.findIndex(({ password }) => password === 'secret')).toBeLessThan(4);
  for (let at = 4; at < 31; at++) {
    await begun(checks, at);
    checks[at]!.end();
  }
  expect(new Set(await Promise.all(wrong))).toEqual(new Set([false]));
});

it('an address that keeps failing is limited to one check at a time until it succeeds', async () => {
  const users = await Promise.all(Array.from({ length: 12 }, (_, i) => userWith(`user${i}`, 'other')));
  const { logins, checks } = setUp([...users, await userWith('app', 'secret')]);
  const tryAll = (some: readonly User[]) =>
    some.map(({ name }) => logins.check(name, bytes(`not of ${name}`), '10.0.0.1'));
  const all = [
    ...tryAll(users.slice(0, 8)),
    logins.check('app', bytes('secret'), '10.0.0.1'),
    ...tryAll(users.slice(8)),
  ];
  const inFlight: number[] = [];
  for (let ended = 0; ended < all.length; ended++) {
    await begun(checks, ended);
    inFlight.push(checks.length - ended);
    checks[ended]!.end();
  }
  expect(inFlight).toEqual([2, 2, 2, 2, 1, 1, 1, 1, 1, 2, 2, 2, 1]);
  expect((await Promise.all(all)).filter((isRight) => isRight)).toHaveLength(1);
});

it('a login fails if the password is removed during its check', async () => {
  const app = await userWith('app', 'secret');
  const { logins, checks, kept } = setUp([app]);
  const late = logins.check('app', bytes('secret'), '10.0.0.1');
  await settle();
  kept[0] = { ...app, secrets: [] };
  checks[0]!.end();
  expect(await late).toBe(false);
});

it('a token in the format of ACL GENPASS is verified without a slow hash', async () => {
  const token = 'ab'.repeat(32);
  const { logins, checks } = setUp([await userWith('app', token)]);
  expect(await logins.check('app', bytes(token), '10.0.0.1')).toBe(true);
  expect(checks).toEqual([]);
});

it.each([
  ['has only a token', { isOn: true }],
  ['is off', { isOn: false }],
])('the login backoff never exceeds 8 s for a user that %s', async (_, state) => {
  const { logins, pauses } = setUp([{ ...(await userWith('app', 'ab'.repeat(32))), ...state }]);
  const all = Array.from({ length: 50 }, (_, i) => logins.check('app', bytes(`wrong ${i}`), '10.0.0.1'));
  expect(new Set(await Promise.all(all))).toEqual(new Set([false]));
  await logins.check('app', bytes('cd'.repeat(32)), '10.0.0.1');
  expect([pauses.length, Math.max(...pauses)]).toEqual([50, 8_000]);
});

it('a user-chosen password is throttled even if only its SHA-256 is stored', async () => {
  const secret = digestOf(realSecrets, bytes('secret'));
  const { logins, pauses } = setUp([{ ...newUser('app'), isOn: true, secrets: [secret] }]);
  const all = ['a', 'b', 'c', 'secret'].map((password) => logins.check('app', bytes(password), '10.0.0.1'));
  expect([await all[3], pauses]).toEqual([true, [250, 500, 1_000]]);
});

it('in a long login queue, an attempt is skipped if all its clients have disconnected', async () => {
  const { logins, checks, pauses } = setUp([await userWith('app', 'secret')]);
  const check = (password: string, isGone: boolean) => logins.check('app', bytes(password), '10.0.0.1', () => isGone);
  const all = [check('first', false), check('second', true), check('secret', true), check('secret', false)];
  for (let i = 0; i < 20; i++) void check(`later ${i}`, false);
  for (let at = 0; at < 2; at++) {
    await begun(checks, at);
    checks[at]!.end();
  }
  expect(await Promise.all(all)).toEqual([false, undefined, true, true]);
  expect(pauses.filter((ms) => ms > 0)).toEqual([250]);
  logins.stop();
});

it('in a short login queue, a correct password resets the backoff even if its client has disconnected', async () => {
  const { logins, checks, pauses } = setUp([await userWith('app', 'secret')]);
  const check = (password: string, isGone: boolean) => logins.check('app', bytes(password), '10.0.0.1', () => isGone);
  const all = Promise.all([check('old', false), check('secret', true)]);
  await begun(checks, 0);
  checks[0]!.end();
  await Promise.race([all, begun(checks, 1).then(() => checks[1]!.end())]);
  expect(await all).toEqual([false, true]);
  pauses.length = 0;
  expect([await check('secret', false), pauses]).toEqual([true, []]);
});

it('a correct token never waits, and does not reset the throttle for passwords', async () => {
  const [token, revoked] = ['ab'.repeat(32), 'cd'.repeat(32)];
  const { logins, pauses } = setUp([await userWith('app', token)]);
  const check = (password: string) => logins.check('app', bytes(password), '10.0.0.1');
  for (let i = 0; i < 6; i++) await check(revoked);
  pauses.length = 0;
  expect([await check(token), pauses]).toEqual([true, []]);
  expect([await check('a guess'), pauses]).toEqual([false, [8_000]]);
});

it('a correct token is accepted even if the queue for its address is full', async () => {
  const token = 'ab'.repeat(32);
  const { logins } = setUp([await userWith('app', token)]);
  const check = (password: string) => logins.check('app', bytes(password), '10.0.0.1');
  for (let i = 0; i < 1_100; i++) void check(`wrong ${i}`);
  expect(await check(token)).toBe(true);
  logins.stop();
});

it('no backoff delay continues or starts after shutdown', async () => {
  const { logins, pauses } = setUp([]);
  let decided = 0;
  for (const password of ['a', 'b', 'c']) void logins.check('app', bytes(password), '10.0.0.1').then(() => decided++);
  for (let step = 0; step < 100; step++) await Promise.resolve();
  expect([decided, pauses]).toEqual([1, [250]]);
  logins.stop();
  void logins.check('app', bytes('a'), '10.0.0.2');
  void logins.check('app', bytes('b'), '10.0.0.2');
  for (let round = 0; round < 5; round++) await settle();
  expect([decided, pauses]).toEqual([1, [250]]);
});
