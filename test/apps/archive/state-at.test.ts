/** An archive restores the moment that is asked for, or names what is wrong with it; and retention keeps it so. */
import { gunzipSync, gzipSync } from 'node:zlib';
import { beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { keyOf, type StoredObject } from '../../../src/apps/archive/names.js';
import { type Archive, type FeedPart, putBase, putSegment } from '../../../src/apps/archive/objects.js';
import { Retention } from '../../../src/apps/archive/retention.js';
import { CliError } from '../../../src/apps/terminal/report.js';
import { RecordOffset, readHeader, stampedMs } from '../../../src/core/log/record.js';
import { FrameEncoder, FrameKind } from '../../../src/core/replica/backup/file.js';
import { decodeBackup } from '../../../src/core/replica/backup/transfer.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../tools/sim/backup-client.js';
import { FeedClient } from '../../../tools/sim/feed-client.js';
import { MemoryStorage } from './memory-storage.js';
import { valuesAt } from './states.js';

/** Segment n sets the key `n` to n. Bases follow the segments 0 and 3. The last segment is idle. */
async function record(seed: string) {
  const cluster = new SimCluster(seed, ['wasm']);
  cluster.startAll();
  const node = await cluster.leader();
  const archive = { storage: new MemoryStorage(), keys: {} };
  const waiting: FeedPart[] = [];
  const feed = new FeedClient(cluster, node, { onMark: (mark, entries) => waiting.push({ mark, entries }) });
  const [segments, bases, parts]: [StoredObject[], StoredObject[], FeedPart[][]] = [[], [], []];
  await cluster.until(() => waiting.length > 0);
  for (let n = 0; n <= 6; n++) {
    if (n < 6) expect(await cluster.ask(node, `SET n ${n}`)).toBe('OK');
    await cluster.sleep(2_500);
    parts.push(waiting.splice(0));
    const after = segments.at(-1)?.last ?? feed.answer!.after!;
    segments.push(await putSegment(archive, feed.answer!.cluster!, after, parts[n]!));
    if (n !== 0 && n !== 3) continue;
    const client = new BackupClient(cluster, node);
    await cluster.until(() => client.isOver);
    bases.push(await putBase(archive, await client.backup()));
    await cluster.sleep(100);
  }
  return { storage: archive.storage, segments, bases, parts, id: feed.answer!.cluster! };
}

let own: Awaited<ReturnType<typeof record>>;
let other: typeof own;
let archive: Archive & { readonly storage: MemoryStorage };
beforeAll(async () => {
  [own, other] = [await record('own'), await record('other')];
});
beforeEach(() => {
  archive = { storage: new MemoryStorage(own.storage), keys: {} };
});

const dateOf = (segment: number): number => own.segments[segment]!.dateMs;
const at = async (until?: number): Promise<string | undefined> => (await valuesAt(archive, { until })).n;
const writeIn = (segment: number): Uint8Array => own.parts[segment]!.flatMap(({ entries }) => entries).at(-1)!;

describe('an archive', () => {
  it('restores the state at any millisecond or log index', async () => {
    for (const n of [1, 2, 3, 4, 5]) {
      const wallMs = stampedMs(readHeader(writeIn(n)));
      expect([await at(wallMs - 1), await at(wallMs)]).toEqual([`${n - 1}`, `${n}`]);
      expect(await valuesAt(archive, { beforeIndex: own.segments[n]!.last })).toEqual({ n: `${n - 1}` });
    }
    expect([await at(dateOf(6)), await at()]).toEqual(['5', '5']);
  });

  it('refuses a restore target before its first base backup or after its last progress mark', async () => {
    await expect(at(own.bases[0]!.dateMs - 1)).rejects.toThrow(/it begins at/);
    await expect(at(dateOf(6) + 1)).rejects.toThrow(/it ends at/);
    await expect(valuesAt(archive, { beforeIndex: own.segments[6]!.last + 2 })).rejects.toThrow(/it ends at/);
    await archive.storage.delete(own.segments[6]!.key);
    await expect(at(dateOf(5) + 1)).rejects.toThrow(/it ends at/);
  });

  it('stops restoring at the first entry after the target time, even if later timestamps are earlier', async () => {
    const parts = structuredClone(own.parts[1]!);
    const entry = parts.flatMap(({ entries }) => entries).at(-1)!;
    new DataView(entry.buffer, entry.byteOffset).setBigUint64(RecordOffset.wall, BigInt(dateOf(5)), true);
    await putSegment(archive, own.id, own.segments[1]!.after, parts);
    expect(await at(dateOf(2))).toBe('0');
  });

  it('accepts overlapping segments from two writers', async () => {
    await putSegment(archive, own.id, own.segments[1]!.after, [...own.parts[1]!, ...own.parts[2]!]);
    await putSegment(archive, own.id, own.segments[2]!.after, own.parts.slice(2, 6).flat());
    await archive.storage.delete(own.segments[4]!.key);
    expect([await at(dateOf(2)), await at(dateOf(4)), await at()]).toEqual(['2', '4', '5']);
  });

  it('requires --cluster if two clusters cover the restore target', async () => {
    archive = { storage: new MemoryStorage(own.storage, other.storage), keys: {} };
    const beforeIndex = own.segments[2]!.last;
    await expect(valuesAt(archive, { beforeIndex })).rejects.toThrow(/several clusters; pass --cluster/);
    expect(await valuesAt(archive, { beforeIndex, cluster: own.id.slice(0, 8) })).toEqual({ n: '1' });
  });

  it('stores bases that are ordinary backups after gunzip', async () => {
    const { header, chunks } = await decodeBackup([gunzipSync(own.storage.objects.get(own.bases[1]!.key)!)], 'it');
    for await (const _ of chunks);
    expect(header.state.keys).toBe(1);
  });
});

describe('a missing segment', () => {
  it('leaves a gap until the next base, and the error names the adjacent segments', async () => {
    const { segments } = own;
    await archive.storage.delete(segments[2]!.key);
    for (const until of [dateOf(1) + 1, dateOf(3)])
      await expect(at(until)).rejects.toThrow(`missing, between ${segments[1]!.key} and ${segments[3]!.key}`);
    expect([await at(dateOf(1)), await at(dateOf(4))]).toEqual(['1', '4']);
  });

  it('restoring the latest state fails instead of returning an older state', async () => {
    await archive.storage.delete(own.segments[4]!.key);
    await expect(at()).rejects.toThrow(/cannot restore its newest moment: it has a gap/);
  });
});

const flipped = (bytes: Buffer): Buffer => Buffer.from(bytes.map((byte, i) => byte ^ Number(i === 40)));
type Damage = (bytes: Buffer) => Buffer;
const damagesWith = (foreign: () => StoredObject, sibling: () => StoredObject): Record<string, Damage> => ({
  empty: () => Buffer.of(),
  truncated: (bytes) => bytes.subarray(0, -1),
  'truncated inside': (bytes) => gzipSync(gunzipSync(bytes).subarray(0, -16)),
  altered: flipped,
  'altered inside': (bytes) => gzipSync(flipped(gunzipSync(bytes))),
  'from another cluster': () => other.storage.objects.get(foreign().key)!,
  renamed: () => own.storage.objects.get(sibling().key)!,
  'a text': () => Buffer.from('Access denied'),
});

describe('a damaged newest base', () => {
  const damages = damagesWith(
    () => other.bases[1]!,
    () => own.bases[0]!,
  );
  const damage = ({ key }: StoredObject, how = 'truncated') =>
    archive.storage.objects.set(key, damages[how]!(own.storage.objects.get(key)!));

  it.each(
    Object.keys(damages),
  )('if the base is %s, the restore reports that and uses an older base and its segments', async (how) => {
    damage(own.bases[1]!, how);
    for (const target of [{}, { until: dateOf(5) }, { beforeIndex: own.segments[5]!.last + 1 }]) {
      const told: string[] = [];
      expect(await valuesAt(archive, target, told)).toEqual({ n: '5' });
      expect(told[0]).toContain(`older base ${own.bases[0]!.key}, because archive/${own.bases[1]!.key}`);
    }
  });

  it('cannot be restored at its own timestamp if no segment follows it', async () => {
    for (const { key } of own.segments.slice(4)) await archive.storage.delete(key);
    damage(own.bases[1]!);
    expect([await at(), await at(dateOf(3))]).toEqual(['3', '3']);
    await expect(at(own.bases[1]!.dateMs)).rejects.toThrow(own.bases[1]!.key);
  });

  it('is an error if the older base is damaged too', async () => {
    for (const base of own.bases) damage(base);
    await expect(at()).rejects.toThrow(`${own.bases[1]!.key} is truncated`);
  });

  it('fails the restore if a gap precedes it, and the error gives the last restorable time', async () => {
    await archive.storage.delete(own.segments[2]!.key);
    damage(own.bases[1]!);
    await expect(at()).rejects.toThrow(`an earlier state is at --until ${new Date(dateOf(1)).toISOString()}`);
  });

  it('a storage failure does not count as damage, so the restore does not fall back to an older base', async () => {
    const get = vi.spyOn(archive.storage, 'get').mockImplementation(() => {
      throw new CliError('no answer');
    });
    await expect(at()).rejects.toThrow(/^no answer$/);
    expect(get).toHaveBeenCalledOnce();
  });
});

describe.each([
  ['segment', () => own.segments[4]!, () => other.segments[4]!, () => own.segments[5]!],
  ['idle segment at the end', () => own.segments[6]!, () => other.segments[6]!, () => own.segments[5]!],
])('a bad %s gets an error that names it', (_, object, foreign, sibling) => {
  const damages = damagesWith(foreign, sibling);

  it.each(Object.keys(damages))('if it is %s', async (name) => {
    const { key } = object();
    archive.storage.objects.set(key, damages[name]!(own.storage.objects.get(key)!));
    await expect(at()).rejects.toThrow(`archive/${key}`);
  });
});

describe('a well-formed segment', () => {
  it('is refused if replaying it gives a different state hash', async () => {
    const parts = own.parts[4]!.map(({ entries, mark }) => ({ entries, mark: { ...mark, stateHash: '0'.repeat(16) } }));
    const { key } = await putSegment(archive, own.id, own.segments[4]!.after, parts);
    await expect(at()).rejects.toThrow(`${key} does not continue the objects before it`);
  });

  it('is refused if its format is newer', async () => {
    const frame = new FrameEncoder().frame(FrameKind.segment, Buffer.from('{"format":2}'));
    await archive.storage.put(own.segments[4]!.key, [frame]);
    await expect(at()).rejects.toThrow(/has archive format 2.*use a newer release/);
  });
});

describe('retention', () => {
  /** By its indexes and dates, this history lies before everything that is kept. */
  const lost = (['base', 'segment'] as const).map((kind) =>
    keyOf({ kind, cluster: '0'.repeat(32), after: 0, last: 0, dateMs: 0 }, false),
  );
  const strangers = (): string[] => [...lost, `${own.id}/notes.txt`, `${own.bases[0]!.key}.copy`];

  async function prune(sinceMs: number): Promise<void> {
    const clock = vi.spyOn(Date, 'now').mockReturnValue(sinceMs + 1_000);
    onTestFinished(() => clock.mockRestore());
    const newest = { ...own.bases[1]!, dateMs: Number.POSITIVE_INFINITY };
    await new Retention(archive.storage, 1_000, () => {}).prune(newest, () => false);
  }

  it('keeps every point in time within its window restorable', async () => {
    for (const first of [1, 2, 3, 4, 5, 6]) {
      await prune(dateOf(first));
      for (let n = first; n <= 6; n++) expect(await at(dateOf(n))).toBe(`${Math.min(n, 5)}`);
    }
    const left = [own.bases[1]!, ...own.segments.slice(4)].map(({ key }) => key);
    expect([...archive.storage.objects.keys()].sort()).toEqual(left.sort());
  });

  it("does not delete unrelated files or other clusters' objects", async () => {
    archive = { storage: new MemoryStorage(own.storage, other.storage), keys: {} };
    for (const key of strangers()) await archive.storage.put(key, []);
    await prune(dateOf(6) + 86_400_000);
    const kept = [...strangers(), ...other.storage.objects.keys()];
    expect([...archive.storage.objects.keys()]).toEqual(expect.arrayContaining(kept));
    expect(archive.storage.objects.has(own.bases[0]!.key)).toBe(false);
  });
});
