/** Two nodes on one data directory, each in a container of its own, as a rolling update with one volume starts them. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { freePort, NodePlace, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { ownNetwork, withoutFlock } from '../support/containers.js';

const root = temporaryDirectory();
const nodes: NodePlace[] = [];
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.kill()));
  removeDirectory(root);
});

async function place(directory: string, within = ownNetwork()): Promise<NodePlace> {
  const node = new NodePlace({ id: 1, port: await freePort(), directory, within });
  nodes.push(node);
  return node;
}

describe('two nodes in containers that share one data directory', () => {
  it.each([
    ['with', ownNetwork],
    ['without', withoutFlock],
  ])('%s the flock program, the second node cannot start until the first is gone', async (kind, within) => {
    const directory = join(root, `volume-${kind}`);
    const first = await place(directory);
    const second = await place(directory, within());
    await first.start();
    const refused = second.spawn();
    expect(await refused.finish()).toEqual({ code: 1, signal: null });
    expect(refused.stdout).toBe('');
    expect(refused.stderr).toContain(`distributed: ${directory} is in use by another process; stop that process`);
    second.spawn();
    await first.kill();
    await second.ready();
  });

  it('detect each other even without a shared lock, and the first one stops', async () => {
    const directory = join(root, 'far');
    const first = await place(directory, withoutFlock(true));
    const second = await place(directory, withoutFlock(true));
    await first.start();
    expect(first.run!.stderr).toMatch(
      /not against those in other containers: there is no program flock .*, and sockets in it fail/,
    );
    // The second one removes unfinished files of the first, which would stop that for another reason.
    await until('the next segment is made', 10_000, () => existsSync(join(directory, 'wal-0000000001-0000000002.seg')));
    await second.start();
    expect(await first.run!.finish()).toEqual({ code: 1, signal: null });
    expect(first.run!.stderr).toMatch(
      /^distributed: another process has opened \S+ \(start 2 .* start 1\): this one stops\./m,
    );
    expect(second.run!.exit, second.run!.stderr).toBeUndefined();
    expect(await second.terminate()).toEqual({ code: 0, signal: null });
  });
});
