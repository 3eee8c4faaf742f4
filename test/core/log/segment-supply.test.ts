import { expect, it } from 'vitest';
import { type OpenSegment, SegmentSupply } from '../../../src/core/log/segments/segment-supply.js';
import { crc32c } from '../../../src/core/store/crc32c.js';
import { FOLDER, settle, simDisk } from './helper.js';

function newSupply(hasSegment: () => boolean): SegmentSupply {
  const disk = simDisk();
  disk.mkdir(FOLDER);
  return new SegmentSupply({
    disk,
    directory: FOLDER,
    identity: new Uint8Array(16),
    crc32c,
    generation: 1,
    current: 1,
    segmentBytes: () => 8192,
    minBytes: 8192,
    spaceForSpare: () => 8192,
    hasSegment,
    onChange: () => {},
    onWait: () => {},
    onError: (error) => {
      throw error;
    },
  });
}

it('the segment supply can be closed again after cancelling the creation of a spare', async () => {
  const supply = newSupply(() => true);
  let closed = 0;
  supply.prepare();
  for (let i = 1; i <= 2; i++) {
    supply.close(() => closed++);
    await settle();
    expect(closed).toBe(i);
  }
});

it('a batch that waited for space gets a large enough segment, even if a spare was requested meanwhile', async () => {
  let hasSpace = false;
  const supply = newSupply(() => hasSpace);
  let taken: OpenSegment | undefined;
  supply.take(60_000, (_, segment) => {
    taken = segment;
  });
  supply.prepare();
  await settle();
  expect(taken).toBeUndefined();
  hasSpace = true;
  supply.retry();
  await settle();
  expect(taken!.size).toBeGreaterThan(60_000);
  expect(taken!.place.segment).toBe(2);
});
