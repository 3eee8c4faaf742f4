import { describe, expect, it } from 'vitest';
import { memoryOfProcess } from '../../../src/shared/env/memory.js';

const GIB = 1024 ** 3;
/** What version 1 of control groups and Node 20 report if there is no limit. */
const none = '9223372036854771712\n';
const noneOfNode = 18_446_744_073_709_552_000;

function memory(files: Record<string, string>, constrained = noneOfNode): number {
  return memoryOfProcess({ read: (path) => files[path], total: 16 * GIB, constrained });
}

const version2 = '42 32 0:39 / /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw,nsdelegate\n';
const version1 = [
  '34 32 0:31 / /sys/fs/cgroup/cpu rw,relatime - cgroup cgroup rw,cpu',
  '36 32 0:33 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory',
  '',
].join('\n');

describe('the memory that a process may use', () => {
  it('is that of the machine if there is no limit, or if nothing can be read', () => {
    expect(memory({})).toBe(16 * GIB);
    expect(memory({}, 0)).toBe(16 * GIB);
    const files = { '/proc/self/cgroup': '0::/user\n', '/proc/self/mountinfo': version2 };
    expect(memory({ ...files, '/sys/fs/cgroup/user/memory.max': 'max\n' })).toBe(16 * GIB);
  });

  it('is the lowest cgroup v2 limit of its group and all parent groups', () => {
    const files = {
      '/proc/self/cgroup': '0::/pod/node\n',
      '/proc/self/mountinfo': version2,
      '/sys/fs/cgroup/pod/node/memory.max': `${3 * GIB}\n`,
    };
    expect(memory({ ...files, '/sys/fs/cgroup/pod/memory.max': 'max\n' })).toBe(3 * GIB);
    expect(memory({ ...files, '/sys/fs/cgroup/pod/memory.max': `${2 * GIB}\n` })).toBe(2 * GIB);
  });

  it('comes from cgroup v1 when cgroup v2 has no memory controller', () => {
    const files = {
      '/proc/self/cgroup': '4:memory:/pod/node\n3:cpuset:/\n0::/\n',
      '/proc/self/mountinfo': `${version1}${version2.replace('/sys/fs/cgroup', '/sys/fs/cgroup/unified')}`,
      '/sys/fs/cgroup/memory/memory.limit_in_bytes': none,
    };
    expect(memory(files)).toBe(16 * GIB);
    expect(memory({ ...files, '/sys/fs/cgroup/memory/pod/node/memory.limit_in_bytes': `${GIB}\n` })).toBe(GIB);
  });

  it('is found in a container, where its own group is the root', () => {
    const files = {
      '/proc/self/cgroup': '4:memory:/docker/f00d\n',
      '/proc/self/mountinfo': version1.replaceAll(' / /sys', ' /docker/f00d /sys'),
      '/sys/fs/cgroup/memory/memory.limit_in_bytes': `${GIB / 2}\n`,
    };
    expect(memory(files)).toBe(GIB / 2);
    expect(memory({ ...files, '/proc/self/cgroup': '4:memory:/../elsewhere\n' })).toBe(GIB / 2);
  });

  it('is the value that Node.js reports if that is lower', () => {
    expect(memory({}, 5 * GIB)).toBe(5 * GIB);
  });
});
