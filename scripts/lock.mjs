/**
 * A lock file for scripts. It names its owner by pid and, if the system reports it, by the start time of that process,
 * because another process may get the pid later. The file appears with its content in one step (`link`), so no process
 * reads half of it.
 *
 * A process that finds the owner gone renames the file before it removes it, and reads it again. If the file has
 * another owner by then, another process was faster, and this one puts the new owner's lock back.
 */
import { linkSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';

const pollMs = 100;

/**
 * Runs `work` while it holds the lock at `path`. Waits as long as the owner lives, and calls `say` once when it begins
 * to wait.
 */
export async function withLock(path, say, work) {
  mkdirSync(dirname(path), { recursive: true });
  const me = `${process.pid} ${startOf(process.pid)}`;
  let told = false;
  while (!take(path, me)) {
    const owner = read(path);
    if (owner === undefined) continue;
    if (!lives(owner)) breakLock(path, owner);
    else {
      if (!told) say(`waiting for process ${owner.split(' ')[0]}, which is doing the same`);
      told = true;
      await wait(pollMs);
    }
  }
  // Also releases the lock if `work` ends the process.
  const release = () => {
    if (read(path) === me) rmSync(path, { force: true });
  };
  process.once('exit', release);
  try {
    return await work();
  } finally {
    process.off('exit', release);
    release();
  }
}

function take(path, me) {
  const draft = `${path}.${process.pid}`;
  writeFileSync(draft, me);
  try {
    linkSync(draft, path);
    return true;
  } catch (error) {
    if (error.code === 'EEXIST') return false;
    throw error;
  } finally {
    rmSync(draft, { force: true });
  }
}

function read(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  }
}

function breakLock(path, judged) {
  const stale = `${path}.${process.pid}.old`;
  try {
    renameSync(path, stale);
    if (read(stale) !== judged) linkSync(stale, path);
  } catch (error) {
    if (error.code !== 'ENOENT' && error.code !== 'EEXIST') throw error;
  } finally {
    rmSync(stale, { force: true });
  }
}

function lives(owner) {
  const [pid, start] = owner.split(' ');
  try {
    process.kill(Number(pid), 0);
  } catch (error) {
    return error.code === 'EPERM';
  }
  return startOf(Number(pid)) === start;
}

/** The start time of a process in the system's units; `unknown` without /proc. */
function startOf(pid) {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The program's name, in brackets, may contain blanks. The start time is the 20th field after it.
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? 'unknown';
  } catch {
    return 'unknown';
  }
}
