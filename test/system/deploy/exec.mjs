/** `kubectl exec [-i] POD -- COMMAND …` for the pods of kubelet.ts, which describes each in a file in Directory. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const [folder, ...words] = process.argv.slice(2);
const end = words.indexOf('--');
const { cwd, env, mounts } = JSON.parse(readFileSync(join(folder, `${words[end - 1]}.json`), 'utf8'));
const mounted = (word) => mounts.reduce((text, [inside, outside]) => text.replaceAll(inside, outside), word);
const [command, ...args] = words.slice(end + 1).map(mounted);
const input = words[0].startsWith('-i') ? 'inherit' : 'ignore';
process.exitCode = spawnSync(command, args, { cwd, env, stdio: [input, 'inherit', 'inherit'] }).status ?? 1;
