/** Random commands on a hash whose fields expire, against a model, with no leader that deletes expired fields. */
import { expect, it } from 'vitest';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { expireEarliest, openHash } from '../../../../src/execution/commands/fields/hash.js';
import { Dice } from '../../../core/store/dice.js';
import { testOptions } from '../../../core/store/harness.js';
import { RoundsOnStore } from './rounds-on-store.js';
import { check } from './tree-checker.js';

it.each([6, 450])('each of %d hash fields is visible until it expires, and no page leaks', (size) => {
  const [db, dice] = [new RoundsOnStore(new WasmStore(testOptions())), new Dice(size)];
  const model = new Map<string, { value: number; deadline: number }>();
  const name = (n: number) => `${n}`.padEnd(n % 50 === 5 ? 300 : 0, '.');
  const call = (...args: (string | number)[]) => db.call(...args).reply;
  for (let step = 0; step < 300; step++) {
    if (dice.once(50)) db.wait(dice.below(80));
    const now = db.keyspace().logTime;
    for (const [field, { deadline }] of model) if (deadline <= now) model.delete(field);
    const [field, ms, names] = [name(dice.below(size)), 1 + dice.below(size === 6 ? 15 : 90), [...model.keys()].sort()];
    const old = model.get(field);
    const fill = () => {
      const fields = dice.many(1, size / 3, () => name(dice.below(size)));
      call('HSETEX', 'h', 'PX', ms, 'FIELDS', fields.length, ...fields.flatMap((one) => [one, step]));
      for (const one of fields) model.set(one, { value: step, deadline: now + ms });
    };
    const listed = (reply: unknown) => expect((reply as string[]).toSorted()).toEqual(names);
    dice.of<() => unknown>(
      fill,
      fill,
      () => {
        expect(call('HSET', 'h', field, 0)).toBe(old ? 0 : 1);
        model.set(field, { value: 0, deadline: Infinity });
      },
      () => {
        model.set(field, { deadline: Infinity, ...old, value: (old?.value ?? 0) + 1 });
        expect(call('HINCRBY', 'h', field, 1)).toBe(model.get(field)!.value);
      },
      () => {
        expect(call('HGETEX', 'h', 'PX', ms, 'FIELDS', 1, field)).toEqual([old ? `${old.value}` : null]);
        if (old) old.deadline = now + ms;
      },
      () => expect(call('HDEL', 'h', field)).toBe(Number(model.delete(field))),
      () => expect(call('HSTRLEN', 'h', field)).toBe(`${old?.value ?? ''}`.length),
      () =>
        expect(call('HPTTL', 'h', 'FIELDS', 1, field)).toEqual([
          !old ? -2 : old.deadline === Infinity ? -1 : old.deadline - now,
        ]),
      () => listed(dice.once(2) ? call('HKEYS', 'h') : call('HRANDFIELD', 'h', size)),
      () => listed((call('HSCAN', 'h', 0, 'COUNT', size, 'NOVALUES') as unknown[])[1]),
      () => {
        const payload = call('DUMP', 'h') as string | null;
        expect(payload === null).toBe(model.size === 0);
        if (payload) expect(call('RESTORE', 'h', 0, payload, 'REPLACE')).toMatchObject({ text: 'OK' });
      },
      () =>
        db.round(8, (keyspace) => {
          keyspace.begin('all');
          expireEarliest(keyspace, openHash(keyspace, 'h'), 8);
          return [keyspace.finish()];
        }),
    )();
    const head = db.store.read('h', db.store.logTime);
    if (head && step % 20 === 0) check(head.value, db.store);
  }
  call('DEL', 'h');
  db.freeTrash(512);
  expect(db.bytes).toBe(0);
});

it('removes the key and its TTL when the last field expires, and hides expired fields from SORT', () => {
  const db = new RoundsOnStore(new WasmStore(testOptions()));
  for (const key of ['a', 'b']) db.call('HSETEX', key, 'PX', 50, 'FIELDS', 1, 'f', 'v');
  db.call('EXPIRE', 'a', 100);
  db.call('RPUSH', 'list', 'b');
  db.wait(50);
  expect([db.call('HSETNX', 'a', 'f', 'w').reply, db.call('TTL', 'a').reply]).toEqual([1, -1]);
  expect(db.call('SORT_RO', 'list', 'ALPHA', 'GET', '*->f').reply).toEqual([null]);
});
