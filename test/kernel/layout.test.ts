/**
 * The drawing of each layout in assembly/ against the constants that the code uses: a row's offset is the constant's value,
 * and no row reaches into the next one.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { loadKernel } from '../../src/kernel/kernel.js';

const assembly = new URL('../../assembly/', import.meta.url);
const source = (file: string) => readFileSync(new URL(file, assembly), 'utf8');
const kernel = loadKernel({ seed: new Uint8Array(16), build: 'test-release' });

interface Row {
  readonly offset: number;
  readonly bytes: number;
  readonly text: string;
}

const sizes: Record<string, number> = { u8: 1, u16: 2, u32: 4, u64: 8, i64: 8, f64: 8 };

/** Rows `offset  type  text` below the line that begins with `heading`, up to the next blank one; lines that only go on are skipped. */
function rows(file: string, heading: string): Row[] {
  const lines = source(file)
    .split('\n')
    .map((line) => line.replace(/^\s*\*\s?/, ''));
  const first = lines.findIndex((line) => line.trim().startsWith(heading));
  if (first < 0) throw new Error(`${file} has no drawing "${heading}"`);
  const found: Row[] = [];
  for (const line of lines.slice(first + 1)) {
    if (line.trim() === '') break;
    const match = /^\s*(\d+)\s+(?:(u8|u16|u32|u64|i64|f64|\d+ B)\s+)?(.*)$/.exec(line);
    if (match === null) continue;
    const type = match[2];
    found.push({
      offset: Number(match[1]),
      bytes: type === undefined ? 0 : (sizes[type] ?? Number.parseInt(type, 10)),
      text: match[3]!,
    });
  }
  return found;
}

const constant = (name: string) => kernel.constant(name);
const newest = (name: string) => constant('VS_NEWEST') + constant(name);

/** File, heading of the drawing, and the constants of its rows in order; a number stands for itself. */
const drawings: [string, string, (string | number)[]][] = [
  [
    'memory/pages.ts',
    'page entry',
    ['PAGE_KIND', 'PAGE_CLASS', 'PAGE_USED', 'PAGE_LENGTH', 'PAGE_BUMP', 'PAGE_NEXT', 'PAGE_PREV'],
  ],
  [
    'memory/pages.ts',
    'state',
    ['PS_TOTAL', 'PS_MAX', 'PS_FRESH', 'PS_FREE', 'PS_BINS', 'PS_OWED', 'PS_SHOULD', 'PS_LAST', 'PS_REGIONS'],
  ],
  [
    'memory/alloc.ts',
    'state',
    ['AS_BYTES', 'AS_BLOCKS', 'AS_RECORDS', 'AS_PAGES', 'OWNER', 'AS_FRESH', 'AS_END', 'AS_FREE'],
  ],
  ['memory/fronts.ts', 'state', ['FR_PLACES', 'FR_CLIENTS', 'FR_REGIONS']],
  [
    'memory/fronts.ts',
    'channel, at F_CHANNEL',
    [
      'CH_OUTCOMES',
      'CH_REQUESTS',
      'CH_BYTES',
      'CH_COMMANDS',
      'CH_PERSISTS',
      'CH_SESSIONS',
      'CH_CARRIED',
      'CH_TAKEN',
      'CH_LISTS',
      'CH_RETURNED',
      'CH_ENDED',
      'CH_LISTING',
      'CH_TRANSACTIONS',
      'CH_IDLE_SINCE',
      'CH_ASKED',
      'CH_WANTED',
      'CH_GRANTED',
      'CH_UNUSED',
      'CH_REVISION',
      'CH_TIME',
      'CH_CLIENTS',
      'CH_RELEASED',
    ],
  ],
  ['memory/alloc.ts', 'a block in the debug build', [0, 4, 8, 12, 'GUARD_BEFORE']],
  ['table/hash.ts', 'state', ['HS_V0', 'HS_V1', 'HS_V2', 'HS_V3', 'HS_NEXT', 'HS_NEXT_HALF']],
  [
    'table/table.ts',
    'state',
    [
      'TS_SLOTS',
      'TS_LOG',
      'TS_USED',
      'TS_KEYS',
      'TS_OLD',
      'TS_OLD_LOG',
      'TS_WATERMARK',
      'TS_GENERATION',
      'TS_NEXT',
      'TS_NEXT_LOG',
      'TS_ZERO',
      'TS_ZERO_END',
      'TS_LOCK',
    ],
  ],
  [
    'table/record.ts',
    'record, a block',
    [
      'REC_REVISION',
      'REC_PREV',
      'REC_KEY_LENGTH',
      'REC_VALUE_LENGTH',
      'REC_NEXT',
      'REC_STATE_HASH',
      'REC_DEADLINE',
      'REC_KEY',
    ],
  ],
  ['table/expiry.ts', 'node, 16 bytes', ['NODE_LEFT', 'NODE_RIGHT', 'NODE_COUNT', 'NODE_MARKED']],
  ['table/expiry.ts', 'state', ['ES_USERS', 'ES_BEFORE', 'ES_REST', 'ES_WORK', 'ES_SYSTEM']],
  ['table/wipe.ts', 'state', ['WS_MARK', 'WS_PUBLISHED', 'WS_LOGICAL', 'WS_HASH', 'WS_CURSOR', 'WS_AGAIN', 'WS_LEFT']],
  ['table/readers.ts', 'state', ['RS_EPOCH', 'RS_RETURN', 'RS_FLOOR', 'RS_NEXT']],
  [
    'reader/slot.ts',
    'desk',
    [
      'D_EPOCH',
      'D_THREAD',
      'D_REVISION',
      'D_TIME',
      'D_SLOTS',
      'D_LOG',
      'D_OLD',
      'D_OLD_LOG',
      'D_WATERMARK',
      'D_ENTRIES',
      'D_MORE',
      'D_MARK',
    ],
  ],
  [
    'order/node.ts',
    'node, in a block',
    [
      'N_COUNT',
      'N_BASE',
      'N_LEVEL',
      'N_BATCH',
      'N_APPENDED',
      'N_KIND',
      'N_WORDS',
      'N_NAMES',
      'N_CHILDREN',
      'N_MORE',
      'N_HEADS',
      'N_SKIP',
      'N_SKIPPED',
    ],
  ],
  [
    'order/node.ts',
    'state',
    [
      'OR_ROOT',
      'OR_LEAVES',
      'OR_INNER',
      'OR_UNLINKED',
      'OR_DIFFERS',
      'OR_LOOKED',
      'OR_NEXT',
      'OR_PATH',
      'OR_WAITING',
      'OR_LEAVING',
      'OR_BATCH',
      'OR_TOUCHED',
      'OR_LAST',
      'OR_LOCK',
      'OR_KEYS',
      'OR_WORDS',
      'OR_LEAVERS',
    ],
  ],
  [
    'table/snapshot-state.ts',
    'state',
    [
      'SN_REVISION',
      'SN_CURSOR',
      'SN_RUNNING',
      'SN_NEXT',
      'SN_END',
      'SN_CHUNK',
      'SN_PART',
      'SN_PASSED',
      'SN_GIVEN_BACK',
      'SN_STEP',
    ],
  ],
  ['table/snapshot.ts', 'entry', ['SE_KEY_LENGTH', 'SE_VALUE_LENGTH', 'SE_REVISION', 'SE_DEADLINE', 'SE_HEAD']],
  ['apply/load.ts', 'state', ['LO_UNDER_WAY', 'LO_WRONG', 'LO_REVISION']],
  ['apply/load.ts', 'window', [0, 'LOAD_ENTRY_AT']],
  ['table/pins.ts', 'pin, 32 bytes', ['PIN_REVISION', 'PIN_COUNT', 'PIN_FIRST', 'PIN_LAST', 'PIN_LOWER', 'PIN_MARK']],
  ['table/pins.ts', 'state', ['PI_PLACES', 'PI_DEAD']],
  [
    'table/version.ts',
    'state',
    [
      'VS_PUBLISHED',
      'VS_APPLIED',
      'VS_KEYS',
      'VS_HASH',
      'VS_LOGICAL',
      'VS_LIMIT',
      'VS_LOCK',
      'VS_TIME',
      newest('VS_PUBLISHED'),
      newest('VS_APPLIED'),
      newest('VS_KEYS'),
      newest('VS_HASH'),
      newest('VS_LOGICAL'),
      newest('VS_LIMIT'),
      'VS_EXPIRING',
      newest('VS_TIME'),
      'VS_QUEUES',
    ],
  ],
  [
    'apply/validate.ts',
    'state',
    [
      'VA_PLACE',
      'VA_END',
      'VA_COMMANDS',
      'VA_BODY_END',
      'VA_CHECKS',
      'VA_MORE',
      'VA_READS',
      'VA_OPERATIONS',
      'VA_BYTES',
      'VA_PAGES',
      'VA_CLASSES',
      'VA_MORE_CLASSES',
      'VA_PERSISTS',
      'VA_LONGEST',
      'VA_SESSIONS',
      'VA_ANSWERS',
      'VA_SESSION_KEY',
      'VA_VERSION',
      'VA_CARRIED',
      'VA_CARRIERS',
      'VA_LIST',
      'VA_RANGED',
    ],
  ],
  [
    'apply/operations/command.ts',
    'state',
    [
      'CM_PLACE',
      'CM_END',
      'CM_TO',
      'CM_SLOT',
      'CM_UNDER_WAY',
      'CM_SEQUENCED',
      'CM_REFERS',
      'CM_STREAM',
      'CM_COMMANDS',
      'CM_CHECKED',
    ],
  ],
  ['apply/operations/operate.ts', 'state', ['OS_DELETED', 'OS_DEL_REVISION', 'OS_INTEGER']],
  ['apply/outcomes.ts', 'stream', [0, 'OU_BLOCK', 'OU_READ', 'OU_RELEASED']],
  ['apply/outcomes.ts', 'state', [0, 40, 'OU_MARK']],
  ['apply/seal.ts', 'state', ['SL_FIRST', 'SL_EMPTY']],
  ['apply/undecided.ts', 'state', ['UN_FIRST', 'UN_LAST', 'UN_APPLYING', 'UN_NEXT', 'UN_SEQUENCE']],
  [
    'memory/compact.ts',
    'state',
    [
      'CO_FIRST',
      'CO_END',
      'CO_AT',
      'CO_LONGEST',
      'CO_FAILED',
      'CO_WAITS',
      'CO_MOVED',
      'CO_FREE',
      'CO_RUNS',
      'CO_NEW',
      'CO_COST',
      'CO_CLASSES',
    ],
  ],
  ['table/touch.ts', 'lookup', [0, 'LOOKUP_SLOT', 'LOOKUP_RECORD', 'WINDOW_OPERATION']],
  ['apply/operations/window.ts', 'window', [0, 'WINDOW_OPERATION', 'WINDOW_BLOCK']],
  [
    'apply/operations/commit.ts',
    'state',
    ['CS_PASS', 'CS_PLACE', 'CS_END', 'CS_CHECKS', 'CS_OPERATIONS', 'CS_GROWTH', 'CS_REVISION'],
  ],
  [
    'apply/operations/step-format.ts',
    'step',
    [0, 'STEP_OUTCOME', 'STEP_CONDITIONS', 'STEP_EFFECTS', 'STEP_KEY', 'STEP_VALUE', 'STEP_DATA'],
  ],
  [
    'apply/operations/step.ts',
    'state',
    [
      'ST_WALL',
      'ST_CARRIED',
      'ST_COMMAND',
      'ST_SUM',
      'ST_LENGTH',
      'ST_DEADLINE',
      'ST_TEXT',
      'ST_OUTCOME',
      'ST_PAYLOAD',
    ],
  ],
  [
    'apply/operations/list.ts',
    'state',
    [
      'LI_PHASE',
      'LI_PLACE',
      'LI_END',
      'LI_STEP',
      'LI_FAILED',
      'LI_CHANGED',
      'LI_SEEN',
      'LI_OUTCOME',
      'LI_FIRST',
      'LI_LAST',
      'LI_INDEX',
      'LI_MASK',
      'LI_GROWTH',
      'LI_REVISION',
      'LI_OWED',
      'LI_OUTCOMES',
      'LI_WIPES',
      'LI_WIPED',
    ],
  ],
  ['apply/operations/list.ts', 'outcome', [0, 4]],
  ['apply/operations/answers.ts', 'state', ['SS_NUMBER', 'SS_SEQUENCE', 'SS_LOWEST', 'SS_HASH', 'SS_KEY']],
  ['apply/operations/answers.ts', 'value of a session', ['S_LOWEST', 'S_ANSWERS']],
  ['apply/operations/answers.ts', 'answer', ['A_ABOVE', 'A_CODE', 'A_DATA']],
  [
    'apply/apply.ts',
    'state',
    [
      'AP_NEXT',
      'AP_RECORD',
      'AP_STAGED',
      'AP_PHASE',
      'AP_END',
      'AP_OWN',
      'AP_DOES',
      'AP_CHECKPOINT',
      'AP_CHECKPOINT_HASH',
      'AP_PUBLISHED_CHECKPOINT',
      'AP_ORIGIN',
      'AP_REMOVED',
      'AP_REMOVED_BYTES',
      'AP_ORIGIN_KEY',
      'AP_REMOVED_AT',
      'AP_VERSION',
    ],
  ],
];

describe.each(drawings)('%s, "%s"', (file, heading, names) => {
  const drawn = rows(file, heading);

  test('each row stands where its constant says', () => {
    expect(drawn.map((row) => row.offset)).toEqual(
      names.map((name) => (typeof name === 'number' ? name : constant(name))),
    );
  });

  test('no row reaches into the next', () => {
    for (const [i, row] of drawn.slice(1).entries()) {
      expect(drawn[i]!.offset + drawn[i]!.bytes, row.text).toBeLessThanOrEqual(row.offset);
    }
  });
});

describe('the address map', () => {
  const regions = [...source('layout.ts').matchAll(/^ \*\s+(0x[0-9a-f]{8})\s+(0x[0-9a-f]{8})?\s+([A-Z]+)\s/gm)].map(
    ([, address, bytes, name]) => ({
      name: name!,
      address: Number(address),
      bytes: bytes === undefined ? 0 : Number(bytes),
    }),
  );

  test('every region is drawn with its address and size', () => {
    expect(regions.map(({ name }) => name)).toEqual(
      expect.arrayContaining([
        'STATE',
        'ARGS',
        'CRC',
        'SCRATCH',
        'SCAN',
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

  test('the parts of a front follow one another in its region', () => {
    const drawn = [...source('layout.ts').matchAll(/^ \*\s+(0x[0-9a-f]{8})\s+(0x[0-9a-f]{8})\s+(F_[A-Z]+|fixed)\s/gm)];
    expect(drawn.map(([, , , name]) => name)).toEqual([
      'fixed',
      'F_ARGS',
      'F_LOOKUPS',
      'F_RELEASED',
      'F_CONN',
      'F_STAGING',
      'F_BLOCKS',
      'F_ENTRY',
    ]);
    let end = 0;
    for (const [, offset, bytes, name] of drawn) {
      if (name !== 'fixed') expect(constant(name!), name).toBe(Number(offset));
      expect(end, name).toBeLessThanOrEqual(Number(offset));
      end = Number(offset) + Number(bytes);
    }
    expect(end).toBe(constant('FRONT_SIZE'));
    expect(constant('F_CHANNEL') + constant('CH_RELEASED') + 4).toBeLessThanOrEqual(constant('F_STATE'));
    expect(constant('AS_FREE') + 4).toBeLessThanOrEqual(constant('F_CHANNEL'));
  });

  test('the parts of STATE lie inside it, a kibibyte apart', () => {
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

test('the bits of a slot and of a record are those drawn', () => {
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

test('every file of assembly/ opens with a drawing or says what it is', () => {
  for (const file of readdirSync(assembly, { recursive: true, encoding: 'utf8' })) {
    if (file.endsWith('.ts')) expect(source(file).trimStart(), file).toMatch(/^\/\*\*/);
  }
});
