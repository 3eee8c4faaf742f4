/** The address map against the constants that the code uses, and each structure against the size of its region. */
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { loadKernel } from '../../../src/core/kernel/kernel.js';
import * as format from '../../../src/shared/base/format.js';

const assembly = new URL('../../../assembly/', import.meta.url);
const source = (file: string) => readFileSync(new URL(file, assembly), 'utf8');
const kernel = loadKernel({ seed: new Uint8Array(16), build: 'test-release' });

const constant = (name: string) => kernel.constant(name);
const code = readdirSync(assembly, { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts') && !file.startsWith('front'))
  .map(source)
  .join('');

/** The layout of a class of the state half: each field is aligned to its size, and a reference has 4 bytes. */
function layoutOf(name: string): { size: number; offsets: Record<string, number> } {
  const [, base, body] = new RegExp(`class ${name}(?: extends (\\w+))? \\{\n([^]*?)\n\\}`).exec(code)!;
  const layout = base === undefined ? { size: 0, offsets: {} as Record<string, number> } : layoutOf(base);
  for (const [, field, type] of body!.matchAll(/^ {2}(\w+): (\w+);/gm)) {
    const bytes = Number(/^[uif](\d+)$/.exec(type!)?.[1] ?? 32) / 8;
    const offset = Math.ceil(layout.size / bytes) * bytes;
    layout.offsets[field!] = offset;
    layout.size = offset + bytes;
  }
  for (const [, field, offset] of body!.matchAll(/get (\w+)\(\)[^}]* load<\w+>\(changetype<usize>\(this\), (\d+)\)/g))
    layout.offsets[field!] = Number(offset);
  return layout;
}

const sizeOf = (name: string): number => layoutOf(name).size;

describe('a kernel struct', () => {
  test.each([
    ['RecordHeader', 'REC_KEY', 40],
    ['Deletion', 'REC_KEY', 40],
    ['TreapNode', 'NODE_BYTES', 16],
    ['Page', 'PAGE_ENTRY', 16],
    ['IndexNode', 'N_WORDS', 16],
    ['Operation', 'HEAD', 12],
    ['Payload', 'PAYLOAD_HEADER', 40],
    ['SnapshotEntry', 'SE_HEAD', 24],
  ])('has the size that formats and alignment need: %s', (name, size, bytes) => {
    expect([sizeOf(name), constant(size)]).toEqual([bytes, bytes]);
  });

  test.each([
    ['LogHeader', { magic: 0, index: 8, term: 16, time: 24, wall: 32, payloadBytes: 40, type: 48, format: 49 }],
    ['Payload', { starts: 16, nonce: 20, incarnation: 16, sequence: 24, commands: 32, reserved: 36 }],
    ['ConfigRecord', { keyLength: 0, valueLength: 4 }],
    ['OriginValue', { starts: 0, nonce: 4, sequence: 8 }],
    ['Operation', { code: 0, flags: 1, reserved: 2, keyLength: 4, valueLength: 8 }],
    ['CommitCheck', { keyLength: 0, revision: 4 }],
    ['RangeData', { seed: 0, hashSum: 8, keyCount: 16, withRevisions: 20 }],
    ['SpliceData', { offset: 0, maxLength: 4 }],
    ['SessionOperation', { session: 12, sequence: 20, lowest: 28, nextCode: 36 }],
    ['SequenceData', { session: 0, sequence: 8, lowest: 16 }],
    ['SessionKey', { prefix: 0, number: 1 }],
    ['SessionValue', { lowestAndFlag: 0, owner: 8 }],
    ['Answer', { above: 0, code: 1, lineLength: 2, keyLength: 2 }],
    ['Written', { revision: 0, deletedKeys: 8 }],
  ])('that is stored or replicated has the documented offsets: %s', (name, offsets) => {
    expect(layoutOf(name).offsets).toMatchObject(offsets);
  });

  test('a struct at a fixed address uses at most half of its STATE section, leaving the rest for arrays', () => {
    const states = [...code.matchAll(/const \w+ = changetype<(\w+)>\(\w+_STATE\)/g)].map(([, name]) => name!);
    expect(states.length).toBeGreaterThan(20);
    for (const name of states) expect(sizeOf(name), name).toBeLessThanOrEqual(512);
  });

  test('does not overlap the next struct in memory', () => {
    expect(constant('AS_PAGES') + 4 * constant('LISTS')).toBeLessThanOrEqual(constant('OWNER'));
    expect(constant('OWNER') + sizeOf('Owner')).toBeLessThanOrEqual(1024);
    expect(constant('F_CHANNEL') + sizeOf('Channel')).toBeLessThanOrEqual(constant('F_STATE'));
    expect(sizeOf('CompactState')).toBeLessThanOrEqual(constant('CO_CLASSES'));
    expect(constant('COMMIT_STATE') + sizeOf('CommitState')).toBeLessThanOrEqual(constant('RANGE_STATE'));
    expect(Math.max(sizeOf('Ring'), sizeOf('Deletions'))).toBeLessThanOrEqual(128);
    expect(sizeOf('Order')).toBeLessThanOrEqual(constant('OR_PATH'));
    expect(constant('OR_WORK') + sizeOf('OrderWork')).toBeLessThanOrEqual(constant('OR_KEYS'));
    expect(sizeOf('ReaderSlot')).toBeLessThanOrEqual(constant('READER_RECORDS'));
    expect(sizeOf('RequestList')).toBeLessThanOrEqual(constant('LIST_HEADER'));
  });
});

test.each([
  ['HEADER', format.HEADER_BYTES],
  ['HEADROOM', format.HEADER_BYTES],
  ['PAYLOAD_HEADER', format.PAYLOAD_HEADER_BYTES],
  ['HEAD', format.HEAD_BYTES],
  ['STEP_DATA', format.HEAD_BYTES],
  ['TTL_BYTES', format.TTL_BYTES],
  ['LARGEST_TTL', format.MAX_TTL_MS],
  ['MAX_PERSISTS', format.MAX_PERSISTS],
  ['MAX_SESSIONS', format.MAX_SESSIONS],
])('%s matches the constant in src/shared/base', (name, expected) => {
  // `constant` would cut a u64 to 32 bits.
  expect(Number(Reflect.get(kernel.exports, name).value)).toBe(expected);
});

describe('the address map', () => {
  const regions = [...source('layout.ts').matchAll(/^ \*\s+(0x[0-9a-f]{8})\s+(0x[0-9a-f]{8})?\s+([A-Z]+)\s/gm)].map(
    ([, address, bytes, name]) => ({
      name: name!,
      address: Number(address),
      bytes: bytes === undefined ? 0 : Number(bytes),
    }),
  );

  test('shows every region with its actual address and size', () => {
    expect(regions.map(({ name }) => name)).toEqual(
      expect.arrayContaining([
        'STATE',
        'ARGS',
        'CRC',
        'SCRATCH',
        'SCAN',
        'HITS',
        'OWNERS',
        'TEXT',
        'SNAPSHOT',
        'PAGES',
        'PINS',
        'STAGE',
        'HEAP',
      ]),
    );
    for (const { name, address, bytes } of regions) {
      if (name === 'NULL') continue;
      expect(constant(`${name}_BASE`), name).toBe(address);
      if (name !== 'HEAP') expect(constant(`${name}_SIZE`), name).toBe(bytes);
    }
  });

  test('regions follow one another without overlap, up to the heap', () => {
    regions.slice(1).forEach(({ name, address }, i) => {
      const before = regions[i]!;
      expect(before.address + before.bytes, `${before.name} before ${name}`).toBeLessThanOrEqual(address);
    });
    expect(regions.at(-1)!.name).toBe('HEAP');
  });

  test("the sections of a front's memory region are in the documented order and do not overlap", () => {
    const drawn = [...source('layout.ts').matchAll(/^ \*\s+(0x[0-9a-f]{8})\s+(0x[0-9a-f]{8})\s+(F_[A-Z]+|fixed)\s/gm)];
    expect(drawn.map(([, , , name]) => name)).toEqual([
      'fixed',
      'F_ARGS',
      'F_LOOKUPS',
      'F_WATCHERS',
      'F_RELEASED',
      'F_CONN',
      'F_STAGING',
      'F_LAST',
      'F_BLOCKS',
      'F_ENTRY',
      'F_SPARE',
    ]);
    let end = 0;
    for (const [, offset, bytes, name] of drawn) {
      if (name !== 'fixed') expect(constant(name!), name).toBe(Number(offset));
      expect(end, name).toBeLessThanOrEqual(Number(offset));
      end = Number(offset) + Number(bytes);
    }
    expect(end).toBe(constant('FRONT_SIZE'));
    expect(constant('OWNER') + sizeOf('Owner')).toBeLessThanOrEqual(constant('F_CHANNEL'));
  });

  test('the sections of the STATE region lie within it, at least 1 KiB apart', () => {
    const parts = [...source('layout.ts').matchAll(/^export const (\w+_STATE): u32/gm)].map(([, name]) =>
      constant(name!),
    );
    expect(parts.length).toBeGreaterThan(10);
    const [base, size] = [constant('STATE_BASE'), constant('STATE_SIZE')];
    parts.forEach((at, i) => {
      expect(at).toBeGreaterThanOrEqual(i === 0 ? base : parts[i - 1]! + 1024);
      expect(at + 1024).toBeLessThanOrEqual(base + size);
    });
  });

  test('arrays fit in their regions', () => {
    expect(65_536 * constant('PAGE_ENTRY')).toBeLessThanOrEqual(constant('PAGES_SIZE'));
    expect(constant('WINDOW') * constant('WINDOW_ENTRY') + 4).toBeLessThanOrEqual(constant('SCRATCH_SIZE'));
    expect(constant('GROUP') ** 2 * constant('LOOKUP') + 4).toBeLessThanOrEqual(constant('F_LOOKUPS_SIZE'));
    expect(constant('FOLDED_REST') + constant('REST_BYTES') - constant('CRC_BASE')).toBeLessThanOrEqual(
      constant('CRC_SIZE'),
    );
    expect(65_535 * 128).toBeLessThanOrEqual(constant('F_CONN_SIZE'));
    expect(constant('AS_PAGES') + 4 * constant('LISTS')).toBeLessThanOrEqual(1024);
    expect(constant('CO_CLASSES') + 2 * constant('LISTS')).toBeLessThanOrEqual(1024);
    expect(constant('SNAPSHOT_WINDOW')).toBe(constant('SNAPSHOT_BASE') + 4 * constant('SNAPSHOT_LIST'));
    expect((constant('LOAD_WINDOW') + 1) * constant('LOAD_ENTRY')).toBeLessThanOrEqual(constant('SCRATCH_SIZE'));
    const entries = 4 * constant('MAX_ENTRIES');
    expect(constant('N_WORDS') + entries).toBeLessThanOrEqual(constant('N_NAMES'));
    expect(constant('N_NAMES') + entries).toBeLessThanOrEqual(constant('N_CHILDREN'));
    expect(constant('N_CHILDREN') + entries).toBeLessThanOrEqual(constant('N_MORE'));
    expect(constant('N_MORE') + entries).toBeLessThanOrEqual(constant('N_HEADS'));
    expect(constant('N_HEADS') + entries).toBeLessThanOrEqual(constant('N_SKIP'));
    expect(constant('OR_KEYS') + 16 * constant('BATCH')).toBeLessThanOrEqual(constant('OR_WORDS'));
    const end = constant('STATE_BASE') + constant('STATE_SIZE');
    expect(constant('ORDER_STATE') + constant('OR_WORDS') + 2 * entries).toBeLessThanOrEqual(end);
  });
});

test('the bit fields of a slot and a record match their diagrams', () => {
  const slot = source('table/table.ts');
  const [, last] = /^ \*\s+0 … (\d+)\s+address/m.exec(slot)!;
  expect(Number(last) + 1).toBe(constant('SLOT_ADDRESS_BITS'));
  expect(constant('SLOT_ADDRESS_MASK')).toBe(2 ** constant('SLOT_ADDRESS_BITS') - 1);
  expect(64 - constant('SLOT_ADDRESS_BITS')).toBe(constant('TAG_BITS'));
  const [, system, deleted, loose] = /bit (\d+) system, bit (\d+) deleted, bit (\d+) loose/.exec(
    source('table/record.ts'),
  )!;
  expect([system, deleted, loose].map((bit) => 2 ** Number(bit))).toEqual(
    ['FLAG_SYSTEM', 'FLAG_DELETED', 'FLAG_LOOSE'].map(constant),
  );
});

test('every file in assembly/ starts with a header comment', () => {
  for (const file of readdirSync(assembly, { recursive: true, encoding: 'utf8' })) {
    if (file.endsWith('.ts')) expect(source(file).trimStart(), file).toMatch(/^\/\*\*/);
  }
});
