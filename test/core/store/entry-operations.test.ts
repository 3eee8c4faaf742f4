import { expect, it } from 'vitest';
import { onlyDeletes } from '../../../src/core/store/entry-operations.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import { commit, dataPayload, del, peer, set } from './payloads.js';
import { atomic, guarded, step } from './steps.js';

/** The entry that a client's lines make. */
function entryOf(lines: string): Uint8Array {
  const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 1, seed: new Uint8Array(16) });
  store.run(Buffer.concat([set('a', '1'), set('b', '1')]));
  const slot = store.open();
  store.feed(slot, Buffer.from(lines));
  store.ingest(0);
  if (lines.startsWith('BEGIN')) {
    store.sealReads();
    store.evalReads();
    store.ingest(0);
  }
  return store.seal()!.record;
}

it.each([
  ['DEL a\n', true],
  ['DEL a bc def\nDEL x\n', true],
  ['SESSION\n', true],
  ['BEGIN\nDEL a\nGET abcde\nDEL b\nCOMMIT\n', true],
  ['BEGIN\nDEL a\nSET b 2\nCOMMIT\n', false],
  ['DEL a\nSET b 1\n', false],
  ['SET b 1 EX 5\n', false],
  ['INCR a\n', false],
  ['CAS a 1 2\n', false],
  ['PERSIST a\n', false],
  ['BEGIN\nGET a\nSET a 1\nCOMMIT\n', false],
])('an entry made of %j counts as delete-only: %s', (lines, is) => {
  expect(onlyDeletes(entryOf(lines))).toBe(is);
});

const guard = step('lock', { if: { equal: 'me' } });
const checks = [{ key: 'a', revision: 1 }];

it.each([
  ['DELEX', step('a', { if: { equal: 'me' }, does: 'delete' }), true],
  ['an ATOMIC that checks and deletes', atomic(['a', { if: { revision: 1 } }], ['b', { does: 'delete' }]), true],
  ['an ATOMIC that also puts', atomic(['b', { does: 'delete' }], ['a', { does: { put: '' } }]), false],
  ['an ATOMIC that renews', atomic(['a', { deadline: { ttl: 5 } }]), false],
  ['a guarded COMMIT that deletes', guarded(guard, commit(checks, del('a'))), true],
  ['a guarded COMMIT that sets', guarded(guard, commit(checks, set('a', '1'))), false],
])('%s', (_, operation, is) => {
  expect(onlyDeletes(Buffer.concat([Buffer.alloc(HEADER_BYTES), dataPayload(peer, 1, 1, operation)]))).toBe(is);
});
