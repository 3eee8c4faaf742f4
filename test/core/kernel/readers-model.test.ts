/**
 * A model of the protocol between the writer and readers on other threads (assembly/table/readers.ts), tried in every
 * order in which their steps can follow one another. Each step loads or stores one word, as on a real machine.
 *
 * The writer overwrites one key again and again: version n has the value n, in two words. It has three blocks of
 * memory, so it reuses each soon. Readers store nothing that others load, so one reader stands for any number of them.
 */
import { describe, expect, test } from 'vitest';

interface Block {
  revision: number;
  /** The next older version, 0: none. */
  older: number;
  value: [number, number];
}

interface State {
  epoch: number;
  published: number;
  slot: number;
  blocks: Block[];
  free: number[];
  /** Blocks of superseded versions, and the revision that superseded each. */
  waiting: [number, number][];
  writer: { step: number; version: number; block: number };
  reader: { step: number; epoch: number; revision: number; block: number; seen: [number, number] };
}

/** Deviations from the protocol. Each must be noticed. */
const faults = {
  'memory is reused in the epoch in which it was unlinked': 'early',
  'a revision is published before its version is in the slot': 'publish',
  'the epoch is announced after the memory was reused': 'late',
  'a reader does not confirm the epoch': 'unchecked',
} as const;
type Fault = (typeof faults)[keyof typeof faults] | 'none';

const LAST = 6;

function start(): State {
  const blank = (): Block => ({ revision: 0, older: 0, value: [0, 0] });
  const first = { revision: 1, older: 0, value: [1, 1] as [number, number] };
  return {
    epoch: 1,
    published: 1,
    slot: 1,
    blocks: [blank(), first, blank(), blank()],
    free: [2, 3],
    waiting: [],
    writer: { step: 0, version: 2, block: 0 },
    reader: { step: 0, epoch: 0, revision: 0, block: 0, seen: [0, 0] },
  };
}

/** Frees the versions that no reader of this epoch can find. Their first word becomes a link of the allocator. */
function reclaim(state: State): void {
  for (const [block] of state.waiting) {
    for (const other of state.blocks) if (other.older === block) other.older = 0;
    state.blocks[block]!.revision = 0;
    state.free.push(block);
  }
  state.waiting = [];
}

/** One step of the writer. False when it has written its last version. */
function write(state: State, fault: Fault): boolean {
  const { writer } = state;
  const block = state.blocks[writer.block]!;
  const steps = [
    () => {
      if (state.free.length === 0 && fault !== 'early' && fault !== 'late') state.epoch++;
    },
    () => {
      if (state.free.length === 0) reclaim(state);
      writer.block = state.free.shift()!;
    },
    () => Object.assign(block, { revision: writer.version, older: state.slot }),
    () => {
      block.value[0] = writer.version;
      if (fault === 'publish') state.published = writer.version;
    },
    () => {
      block.value[1] = writer.version;
      if (fault === 'late') state.epoch++;
    },
    () => {
      state.waiting.push([state.slot, writer.version]);
      state.slot = writer.block;
    },
    () => {
      state.published = writer.version++;
    },
  ];
  if (writer.version > LAST) return false;
  steps[writer.step]!();
  writer.step = (writer.step + 1) % steps.length;
  return true;
}

/** One step of the reader. False when it has ended its read. */
function read(state: State, fault: Fault): boolean {
  const { reader } = state;
  const block = state.blocks[reader.block]!;
  switch (reader.step++) {
    case 0:
      reader.epoch = state.epoch;
      return true;
    case 1:
      reader.revision = state.published;
      return true;
    case 2:
      reader.block = state.slot;
      return true;
    case 3:
      if (block.revision <= reader.revision) return true;
      reader.block = block.older;
      reader.step = reader.block === 0 ? 5 : 3;
      return true;
    case 4:
      reader.seen[0] = block.value[0];
      return true;
    case 5:
      reader.seen[1] = block.value[1];
      return true;
    case 6:
      if (state.epoch !== reader.epoch && fault !== 'unchecked') return false;
      if (reader.seen[0] !== reader.revision || reader.seen[1] !== reader.revision)
        throw new Error(`confirmed ${reader.seen.join(' and ')} at revision ${reader.revision}`);
      return false;
    default:
      return false;
  }
}

/** Goes through all orders of steps. Returns the number of different states. */
function explore(fault: Fault): number {
  const seen = new Set<string>();
  const open = [start()];
  for (let state = open.pop(); state; state = open.pop()) {
    for (const step of [write, read]) {
      const next = structuredClone(state);
      if (!step(next, fault)) continue;
      const key = JSON.stringify(next);
      if (seen.has(key)) continue;
      seen.add(key);
      open.push(next);
    }
  }
  return seen.size;
}

describe('the protocol between the writer and its readers', () => {
  test('lets only correct reads pass validation, in every interleaving', () => {
    expect(explore('none')).toBeGreaterThan(1_000);
  });

  test.each(Object.entries(faults))('would accept an incorrect read if %s', (_, fault) => {
    expect(() => explore(fault)).toThrow(/confirmed/);
  });
});
