/** Containers as a lock sees them: processes with a network, and on request process ids, of their own. */
import { spawnSync } from 'node:child_process';
import { dirname } from 'node:path';

/** The flags of `unshare` with which this process may create namespaces: without privilege, or as root. */
const permissions = [['--user', '--map-root-user'], []].find(
  (flags) => spawnSync('unshare', [...flags, '--net', 'true']).status === 0,
);

/** A prefix that runs a command in a network of its own, which has a loopback interface. */
export function ownNetwork(): readonly string[] {
  return [...unshare('--net'), 'sh', '-c', 'ip link set lo up && exec "$0" "$@"'];
}

/** A shell command. Without /proc, a Node.js with shared libraries beside it needs the variable to find them. */
export const hideProc = `mount -t tmpfs none /proc && export LD_ORIGIN_PATH='${dirname(process.execPath)}'`;

/** Like `ownNetwork`, but without the program `flock`. `bare` also hides /proc, which sockets with long paths need. */
export function withoutFlock(bare = false): readonly string[] {
  const script = `ip link set lo up && ${bare ? `${hideProc} && ` : ''}PATH=/nowhere && exec "$0" "$@"`;
  return [...unshare('--net', '--mount'), 'sh', '-c', script];
}

/** Like `ownNetwork`, with its own process ids from 1. The command is a grandchild, and dies with the first process. */
export function ownProcessIds(): readonly string[] {
  return unshare('--net', '--pid', '--fork', '--kill-child', '--mount-proc');
}

/** A prefix that runs a command in the network of a process that was started with `ownNetwork`. */
export function networkOf(pid: number): readonly string[] {
  const user = permissions?.length ? ['--user', '--preserve-credentials'] : [];
  return ['nsenter', '--target', `${pid}`, ...user, '--net'];
}

function unshare(...flags: readonly string[]): readonly string[] {
  if (!permissions) throw new Error('this needs user namespaces (unshare --user --net) or root');
  return ['unshare', ...permissions, ...flags];
}
