/** Mutated values with valid checksums, as files and payloads. RDB_FUZZ_SECONDS goes on with further seeds. */
import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { CliError } from '../../../../src/apps/terminal/report.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { callCommand } from '../../../../src/execution/commands/commands.js';
import { Failure } from '../../../../src/execution/commands/replies/reply.js';
import { Dice } from '../../../core/store/dice.js';
import { testOptions } from '../../../core/store/harness.js';
import { RoundsOnStore } from '../collections/rounds-on-store.js';
import { compressed, fileOf, payloadOf, readFile, recordOf, samples } from './samples.js';

const extraMs = 1_000 * Number(process.env.RDB_FUZZ_SECONDS ?? 0);
const rounds = new RoundsOnStore(new WasmStore(testOptions()));

function mutated(dice: Dice, text: string): string {
  const at = dice.below(text.length + 1);
  const byte = String.fromCharCode(
    dice.of(dice.below(256), dice.below(4), 240 + dice.below(16), (text.charCodeAt(at) + 1) & 255),
  );
  if (!dice.once(3)) return text.slice(0, at) + byte + text.slice(at + 1);
  const other = dice.of(...samples)[0].slice(dice.below(20));
  const inserted = dice.of('', byte, other, '\x80\x03\xff\xff\xff', `\x81${'\xff'.repeat(8)}`, compressed(3));
  return text.slice(0, at) + inserted + text.slice(at + dice.of(0, 1, 2, 8, 999));
}

/** A refused payload changes nothing, and an accepted one gives a value that survives another round trip. */
function restores(payload: string): boolean {
  const keyspace = rounds.keyspace();
  keyspace.begin('all');
  const call = (...args: string[]) => callCommand(keyspace, args);
  call('SET', 'a', 'old');
  const reply = call('RESTORE', 'a', '0', payload, 'REPLACE');
  if (reply instanceof Failure) {
    assert.equal(reply.text, 'ERR Bad data format');
    assert.equal(call('GET', 'a'), 'old');
    return false;
  }
  // A hash may have nothing but expired fields.
  const dump = call('DUMP', 'a') as string | null;
  if (dump !== null) call('RESTORE', 'b', '0', dump);
  assert.equal(call('DUMP', 'b'), dump);
  call('XINFO', 'STREAM', 'a', 'FULL');
  keyspace.finish();
  return true;
}

async function runSeed(seed: number): Promise<boolean> {
  const dice = new Dice(seed);
  let [body, , version] = dice.of(...samples);
  for (let left = dice.of(1, 1, 2, 5); left > 0; left--) body = mutated(dice, body);
  const file = fileOf(`\xfa\x01a\x01b\xfe\x01\xfb\x01\0${recordOf(body)}`, version);
  await readFile(dice.once(4) ? mutated(dice, file) : file, dice.of(3, 50, 999)).catch((error: Error) => {
    if (!(error instanceof CliError && /^file, offset \d+[^\n]+$/.test(error.message))) throw error;
  });
  return restores(payloadOf(body, version));
}

it('accepts or cleanly rejects every mutated RDB input', { timeout: extraMs + 120_000 }, async () => {
  const until = performance.now() + extraMs;
  let [seed, accepted] = [0, 0];
  for (; seed < 5_000 || performance.now() < until; seed++) {
    if (await runSeed(seed).catch((cause) => assert.fail(new Error(`seed ${seed}`, { cause })))) accepted++;
    if (seed % 100 === 0) await nextTurn();
  }
  if (extraMs > 0) console.log(`${seed} seeds, ${accepted} payloads accepted`);
  expect(accepted).toBeGreaterThan(seed / 20);
});
