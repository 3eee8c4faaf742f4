/** Programs that others made, from the PATH. */
import { execFileSync } from 'node:child_process';

/** What to install where a program is missing. */
const packages = { etcd: 'etcd-server', 'redis-server': 'redis-server' } as const;
export type ProgramName = keyof typeof packages;

/** The first line that the program says about its version; undefined if it is not on the PATH. */
export function numberOf(name: ProgramName): string | undefined {
  try {
    const text = execFileSync(name, ['--version'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    return /\d+\.\d+(\.\d+)?/.exec(text)?.[0] ?? 'unknown';
  } catch {
    return undefined;
  }
}

export const howToInstall = (name: ProgramName): string =>
  `${name} is not on the PATH (Debian: apt-get install ${packages[name]}; conda-forge has it too)`;
