import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { root } from '../../support/sources.js';
import { Process, shell } from '../deploy/programs.js';

export const parts = process.env.REAL_PARTS!;
/** Debian 13 with Node.js 24, systemd and Redis clients. */
export const system = join(parts, 'root');

/** A directory in which scripts and servers run until the test ends. Scripts get `$CLONE` and `$SYSTEM`. */
export function workplace() {
  const cwd = temporaryDirectory();
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm_|DISTRIBUTED_|AWS_|NODE_ENV$)/.test(name));
  const place = { cwd, env: { ...Object.fromEntries(inherited), CLONE: root, SYSTEM: system } };
  onTestFinished(() => removeDirectory(cwd));
  const start = (command: readonly string[], input?: string): Process => {
    const started = new Process(command, place, input);
    onTestFinished(() => started.kill());
    return started;
  };
  return { cwd, start, run: (script: string) => shell(script, place) };
}
