/** Recognizes lines that may contain a password, which the CLI neither saves nor repeats. */

import type { Login } from '../../client/login.js';
import { takingPasswords } from '../../shared/protocol/command-sets/shell.js';
import { lineCommands } from '../../shared/protocol/line-commands.js';
import { editDistance } from './spelling.js';
import { argsOf, InputConverter } from './typed.js';

/** The arguments of these commands are data. Any other line is suspect, because it may be a typo or a shell command. */
const takingData: ReadonlySet<string> = new Set(
  lineCommands.map(({ name }) => name).filter((name) => !takingPasswords.has(name)),
);
/** A word that announces a password, or is one: `>secret` in ACL SETUSER, `-a` of redis-cli, or a URL with a login. */
const passwordMark = /AUTH|PASS|SECRET|TOKEN|LOGIN|SETUSER|^[<>].|^-A$|:.*@/;
/** No mark needs more of a word, and a long value would make the search slow. */
const maxWordChars = 512;

export function mayHoldPassword(line: string): boolean {
  const args = argsOf(Buffer.from(new InputConverter().add(line) ?? line))?.map(String) ?? line.trim().split(/\s+/);
  const words = args.map((arg) => arg.slice(0, maxWordChars).toUpperCase());
  if (takingData.has(words[0] ?? '')) return false;
  // HELLO takes its password after the version, even if AUTH is missing.
  if (words[0] === 'HELLO' && words.length > 2) return true;
  return words.some((word) => passwordMark.test(word) || editDistance(word.slice(0, 6), 'AUTH') <= 1);
}

/** Extracts the user and password from an AUTH line. */
export function loginIn(line: Buffer | undefined): Login | undefined {
  const [first, second] = ((line && argsOf(line)) ?? []).slice(1).map(String);
  if (first === undefined) return undefined;
  return second === undefined ? { user: 'default', password: first } : { user: first, password: second };
}
