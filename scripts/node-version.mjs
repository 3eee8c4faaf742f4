/**
 * Ends the program with one line if its Node.js is too old. Every file that a user starts imports this one first, and
 * the rest by `import()`, so that an old Node.js reads this line before it meets unknown syntax or modules. So this
 * file, and those that begin with it, are written for Node.js 12.
 */
import { readFileSync } from 'node:fs';

const { engines } = JSON.parse(readFileSync(new URL('../package.json', import.meta.url), 'utf8'));
const minVersion = engines.node.replace('>=', '');
const [major, minor = 0] = minVersion.split('.').map(Number);
const [ownMajor, ownMinor] = process.versions.node.split('.').map(Number);
if (ownMajor < major || (ownMajor === major && ownMinor < minor)) {
  process.stderr.write(`distributed: needs Node.js ${minVersion} or newer; this is ${process.versions.node}\n`);
  process.exit(1);
}
