import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { dataDirOfUp, nodeDirOf } from '../../src/cli/serve/data-directories.js';
import { writeBootstrap } from '../../src/core/log/bootstrap-record.js';
import { createMeta, IDENTITY_BYTES } from '../../src/core/log/meta.js';
import type { LogOptions } from '../../src/core/log/types.js';
import { firstStartObstacle } from '../../src/core/replica/first-start.js';
import { crc32c } from '../../src/core/store/crc32c.js';
import { realDisk } from '../../src/shared/env/real-disk.js';
import { removeDirectory, temporaryDirectory } from '../support/cluster.js';
import { fake } from '../support/fake.js';

let root: string;
beforeEach(() => {
  root = join(temporaryDirectory(), 'my data');
  mkdirSync(root);
});
afterEach(() => removeDirectory(dirname(root)));

const filledId = (byte: number) => new Uint8Array(IDENTITY_BYTES).fill(byte);

/** Makes the directories of the nodes `ids` of a cluster that the nodes `initialIds` have bootstrapped. */
function makeCluster(ids: readonly number[], initialIds: readonly number[], host = '127.0.0.1'): void {
  const members = initialIds.map((id) => ({ id, address: `${host}:${8079 + id}`, identity: filledId(id) }));
  for (const nodeId of ids) {
    const place = { disk: realDisk(), directory: nodeDirOf(root, nodeId), crc32c };
    mkdirSync(place.directory);
    const { identity } = createMeta(fake<LogOptions>({ ...place, nodeId, random: { bytes: () => filledId(nodeId) } }));
    writeBootstrap({ ...place, identity }, { clusterId: filledId(initialIds[0]!), members });
  }
}

function choose(count: number) {
  const notices: string[] = [];
  return { directory: dataDirOfUp(count, (text) => notices.push(text), root), notices };
}

describe('the default data directory of `up`', () => {
  it.each([
    ['that an earlier `up` made', [1, 2, 3], [1, 2, 3], 3],
    ['that an earlier `up` made, with a lost directory', [2, 3], [1, 2, 3], 3],
    ['that an earlier `up` made, to add nodes', [1, 2, 3], [1, 2, 3], 5],
    ['that an earlier `up` made with one port', [1], [1], 1],
    ['that has grown to three nodes', [1, 2, 3], [1], 3],
  ])('is that of a cluster %s', (_, ids, initialIds, count) => {
    makeCluster(ids, initialIds);
    expect(choose(count)).toEqual({ directory: root, notices: [] });
  });

  it.each([
    ['a single node', () => makeCluster([1], [1]), 3],
    ['a node and one that joined it', () => makeCluster([1, 2], [1]), 3],
    ['two initial members', () => makeCluster([1, 2], [1, 2]), 3],
    ['three joined nodes, if `up` has five', () => makeCluster([1, 2, 3], [1]), 5],
    ['members with other ids', () => makeCluster([4, 5, 6], [4, 5, 6]), 3],
    ['a member of a cluster on several machines', () => makeCluster([1], [1, 2, 3], '10.0.0.1'), 3],
    ['three single nodes', () => [1, 2, 3].map((id) => makeCluster([id], [id])), 3],
    ['a node that waits to join', () => mkdirSync(nodeDirOf(root, 2)), 3],
  ])('is apart from %s', (_, prepare, count) => {
    prepare();
    const notice = expect.stringContaining(`pass --data-dir '${root}'`);
    expect(choose(count)).toEqual({ directory: join(root, 'up'), notices: [notice] });
  });

  it('needs no notice without other nodes, or at a later start', () => {
    expect(choose(3)).toEqual({ directory: join(root, 'up'), notices: [] });
    mkdirSync(join(root, 'up'));
    makeCluster([1, 2, 3], [1, 2, 3]);
    expect(choose(3)).toEqual({ directory: join(root, 'up'), notices: [] });
  });
});

describe('a first start', () => {
  const obstacle = (dataDir: string, id = 1, givenPath = dataDir) =>
    firstStartObstacle(realDisk(), givenPath, { id, dataDir });

  it("is not refused for another program's file or directory named meta", () => {
    mkdirSync(join(root, 'role/meta'), { recursive: true });
    mkdirSync(join(root, 'notes'));
    writeFileSync(join(root, 'notes/meta'), 'the notes of another program');
    expect(obstacle(root)).toBeUndefined();
  });

  it("is refused one level above or below this node's data, but not beside it, or for another node", () => {
    makeCluster([1], [1]);
    const found = nodeDirOf(root, 1);
    for (const wrong of [root, join(found, 'data')]) expect(obstacle(wrong)).toContain(`${found} has that of node 1`);
    expect([obstacle(root, 2), obstacle(join(root, 'up/node-1')), obstacle(found)].filter(Boolean)).toEqual([]);
  });

  it.each([
    'damaged-1',
    'abandoned-2',
    'before-recovery-1',
    'restoring',
  ])("is not refused for the node's own %s", (name) => {
    makeCluster([1], [1]);
    renameSync(nodeDirOf(root, 1), join(root, name));
    expect(obstacle(root)).toBeUndefined();
  });

  it.each([
    '"/vol"',
    "'/vol'",
    "'/vol'/node-1",
    '~/data',
    '$HOME/data',
    '/vol/$(id)',
    '%APPDATA%\\db',
    '`pwd`/data',
    '/vol # data',
    '/vol\r',
    ' /vol',
    '/vol /node-1',
    '/my\\ vol',
  ])('is refused on %j, but a later start is not', (path) => {
    expect(obstacle(nodeDirOf(root, 1), 1, path)).toContain('no shell has read this value');
    makeCluster([1], [1]);
    expect(obstacle(nodeDirOf(root, 1), 1, path)).toBeUndefined();
  });

  it.each([
    "/home/O'Brien/my data",
    'C:\\PROGRA~1\\db',
    '\\\\host\\c$\\db',
    '/vol/c#/a%20b%20c',
  ])('is allowed on %j', (path) => expect(obstacle(root, 1, path)).toBeUndefined());
});
