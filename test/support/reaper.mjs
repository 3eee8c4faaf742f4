/**
 * Outlives the test process for a moment, and ends what that started: node processes, even stopped ones, and temporary
 * directories. Its standard input is a pipe from the tests, with lines `+pid`, `-pid` and `folder <path>`. When the
 * pipe closes, however the tests ended, it kills and removes everything that is still listed.
 */
import { rmSync } from 'node:fs';

const pids = new Set();
const directories = new Set();
let text = '';

process.stdin.setEncoding('utf8');
process.stdin.on('data', (chunk) => {
  const lines = (text + chunk).split('\n');
  text = lines.pop() ?? '';
  for (const line of lines) {
    if (line.startsWith('+')) pids.add(Number(line.slice(1)));
    else if (line.startsWith('-')) pids.delete(Number(line.slice(1)));
    else if (line.startsWith('folder ')) directories.add(line.slice('folder '.length));
    else if (line.startsWith('gone ')) directories.delete(line.slice('gone '.length));
  }
});
process.stdin.on('end', () => {
  for (const pid of pids) {
    try {
      process.kill(pid, 'SIGKILL');
    } catch {
      // The process has ended by itself.
    }
  }
  // A killed process may still write for a moment.
  setTimeout(() => {
    for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  }, 200);
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {});
