import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { dataDirOfUp, misplacedDataWarning, nodeDirOf } from '../../src/cli/serve/data-directories.js';
import { realDisk } from '../../src/env/real-disk.js';
import { writeBootstrap } from '../../src/log/bootstrap-record.js';
import { createMeta, IDENTITY_BYTES } from '../../src/log/meta.js';
import type { LogOptions } from '../../src/log/types.js';
import { crc32c } from '../../src/store/crc32c.js';
import { removeDirectory, temporaryDirectory } from '../support/cluster.js';
import { fake } from '../support/fake.js';

let root: string;
beforeEach(() => {
  root = temporaryDirectory();
});
afterEach(() => removeDirectory(root));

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
    const notice = expect.stringContaining(`pass --data-dir ${root}`);
    expect(choose(count)).toEqual({ directory: join(root, 'up'), notices: [notice] });
  });

  it('needs no notice without other nodes, or at a later start', () => {
    expect(choose(3)).toEqual({ directory: join(root, 'up'), notices: [] });
    mkdirSync(join(root, 'up'));
    makeCluster([1, 2, 3], [1, 2, 3]);
    expect(choose(3)).toEqual({ directory: join(root, 'up'), notices: [] });
  });
});

it("another program's file or directory named meta is not taken for a node's misplaced data", () => {
  mkdirSync(join(root, 'role/meta'), { recursive: true });
  mkdirSync(join(root, 'notes'));
  writeFileSync(join(root, 'notes/meta'), 'the notes of another program');
  expect(misplacedDataWarning(root)).toBeUndefined();
  makeCluster([1], [1]);
  renameSync(nodeDirOf(root, 1), join(root, 'copy'));
  expect(misplacedDataWarning(root)).toContain(`${join(root, 'copy')} has a node's data`);
});
