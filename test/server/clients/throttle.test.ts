import { expect, it } from 'vitest';
import type { Connection } from '../../../src/server/clients/connection.js';
import { Pool } from '../../../src/server/clients/memory/pool.js';
import { Throttle } from '../../../src/server/clients/throttle.js';
import { fake } from '../../support/fake.js';

const newPool = () =>
  new Pool(
    4 * 1024 ** 2,
    () => {},
    () => {},
  );
const value = 'v'.repeat(65_536);

it.each([
  ['RESP', [`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000\r\n${value}`]],
  ['RESP with a chunk for its head', ['*3\r\n$3\r\nset\r\n$1\r\nk\r\n$900000\r\n', value]],
  ['the line protocol', [`SET k ${value}`]],
  ['a session', [`SEQ 7 FROM 5 ORDERED SET k ${value}`]],
])('plain commands in %s pass slow scripts, one at a time', (_, chunks) => {
  const replica = { now: () => 0, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: {} }), newPool(), () => {});
  function sender(...texts: string[]): Connection {
    const connection = fake<Connection>({ client: { isBlocked: false } });
    for (const text of texts) throttle.fed(connection, Buffer.from(text));
    throttle.admit();
    return connection;
  }
  const script = `*4\r\n$7\r\nEVALSHA\r\n${value}`;
  for (let n = 0; n < 4; n++) throttle.submitted(sender(script, value.repeat(15)));
  const heads = ['*4\r\n$5\r\nFCALL\r\n', 'fcall_ro ', 'FUNCTION ', 'SEQ 7 EVAL ', 'SEQ 7 FROM 5 ORDERED FCALL '];
  expect(heads.filter((head) => !throttle.holds(sender(head + value)))).toEqual([]);
  const later = [sender(script), sender(...chunks), sender(...chunks)];
  const held = () => later.map((one) => throttle.holds(one));
  expect(held()).toEqual([true, false, true]);
  throttle.answered(later[1]!);
  throttle.admit();
  expect(held()).toEqual([true, false, false]);
});

it.each([0, 20_000])('senders of %i bytes every 100 ms soon let another one pass', (bytes) => {
  let now = 0;
  const replica = { now: () => now, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: {} }), newPool(), () => {});
  const slow = Array.from({ length: 20 }, () => fake<Connection>({}));
  const fast = fake<Connection>({});
  for (const one of [...slow, fast]) throttle.fed(one, Buffer.from(value));
  throttle.admit();
  expect(throttle.holds(fast)).toBe(true);
  for (; throttle.holds(fast); now += 20) {
    for (const one of slow) if (now % 100 === 0 && !throttle.holds(one)) throttle.fed(one, Buffer.alloc(bytes));
    throttle.admit();
  }
  expect(now).toBeLessThan(500);
});
