/** Random commands of every family, several in a round, among renames, copies, expiry and requests that are undone. */
import assert from 'node:assert/strict';
import { expect, it } from 'vitest';
import { ValueType } from '../../../../src/core/store/collections.js';
import { logicalSize } from '../../../../src/core/store/store.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { Budget } from '../../../../src/execution/budget/budget.js';
import { denialOf } from '../../../../src/execution/commands/commands.js';
import type { Changes, Keyspace, Source } from '../../../../src/execution/commands/keyspace.js';
import { runRequest } from '../../../../src/execution/executor/run-request.js';
import { Access, categories } from '../../../../src/shared/protocol/needs.js';
import { Dice } from '../../../core/store/dice.js';
import { testOptions } from '../../../core/store/harness.js';
import { families } from '../../../redis/generators/families.js';
import { type Generator, key, type Words } from '../../../redis/generators/generator.js';
import { RoundsOnStore } from './rounds-on-store.js';
import { check } from './tree-checker.js';

const rounds = 150;

function commandOf(dice: Dice, { commands }: Generator): Words {
  if (dice.once(150)) return ['FLUSHALL'];
  if (!dice.once(5)) {
    const name = dice.of(...Object.keys(commands));
    return [name, ...commands[name]!(dice)];
  }
  const [one, other] = [key(dice), key(dice)];
  return dice.of(['RENAME', one, other], ['COPY', one, other, 'REPLACE'], ['PEXPIRE', one, `${dice.below(4)}`]);
}

/** A user that may read everything, and write only the other ones of these keys, must be refused the command. */
function assertNeedsWrite(words: Words, written: string, known: Iterable<string>): void {
  const others = [...known].filter((name) => !written.startsWith(name));
  const rules = [[Access.read, ''] as const, ...others.map((name) => [Access.write, name] as const)];
  const permissions = {
    categories: categories.read | categories.write,
    overrides: undefined,
    exactRules: [],
    rules: rules.map(([access, prefix]) => ({ access, prefix: Buffer.from(prefix, 'latin1') })),
  };
  assert(denialOf(permissions, words), `${words.slice(0, 8).join(' ')} writes ${written} without permission`);
}

/** The changes of a request, unless it is undone. */
function run(keyspace: Keyspace, parts: readonly Words[], isUndone: boolean): Changes[] {
  const [only] = parts.length === 1 ? parts : [];
  const outcome = runRequest(
    { program: only ?? { kind: 'exec' as const, parts }, permissions: 'all' },
    keyspace,
    new Budget(Infinity),
  );
  if (outcome.kind !== 'done') return [];
  if (only) for (const { key } of outcome.changes.effects) assertNeedsWrite(only, key, only.slice(1, 9));
  if (isUndone) keyspace.undo();
  return isUndone ? [] : [outcome.changes];
}

/** Checks the pages of a key. Returns all that it holds, and the logical bytes of that. */
function contentsOf(name: string, item: ReturnType<Keyspace['get']>, pages: Pick<Source, 'page'>) {
  const { main, side, bytes = 0 } = item && item.type !== ValueType.string ? check(item.value, pages) : {};
  const size = item ? bytes + logicalSize(name.length, item.value.length) : 0;
  return { name, type: item?.type, value: item?.value, deadline: item?.deadline, main, side, size };
}

it.each(
  Object.entries(families),
)('%s: the stores match the state that the round computed, and leak no page', (name, family) => {
  const hashes = [new WasmStore(testOptions(), 'debug'), new JsStore(testOptions())].map((store) => {
    const dice = new Dice(name.length);
    const host = new RoundsOnStore(store);
    const stored = () =>
      store.keys('', '', 1_000, store.logTime).map((one) => contentsOf(one, store.read(one, store.logTime), store));
    for (let i = 0; i < rounds; i++) {
      let seen: unknown;
      host.round(5, (keyspace) => {
        const fills = i % 10 === 0 ? family.fill(dice).map((words) => [words]) : [];
        const requests = dice.many(1, 6, () => dice.many(1, dice.of(1, 4), () => commandOf(dice, family)));
        const changes = [...fills, ...requests].flatMap((parts) => run(keyspace, parts, dice.once(8)));
        keyspace.begin('all');
        seen = [...keyspace.range('', '')].map((one) => contentsOf(one, keyspace.get(one), keyspace));
        return changes;
      });
      assert.deepEqual(stored(), seen);
    }
    host.wait(10);
    host.freeTrash(100);
    expect(host.bytes).toBe(stored().reduce((sum, { size }) => sum + size, 0));
    return store.stats().stateHash;
  });
  expect(hashes[0]).toBe(hashes[1]);
});
