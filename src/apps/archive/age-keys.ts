/** Parses `age` keys in the forms that users save. Errors never show a key, or a path (it could be a key). */
import { readFileSync } from 'node:fs';
import { keyText } from '../../shared/base/secret-text.js';
import { CliError } from '../terminal/report.js';
import { describeFileError } from '../transfer/streams.js';

const encryptedIdentity = 'it is encrypted; pass --identity <(age -d FILE)';
const unsupportedIdentities: readonly (readonly [RegExp, string])[] = [
  [/^\s*-----BEGIN AGE ENCRYPTED/, encryptedIdentity],
  [/AGE-PLUGIN-/, 'it is the key of a plugin, which only the program age can use; decrypt with age -d first'],
  [
    /-----BEGIN [A-Z ]*PRIVATE KEY/,
    'it is an SSH or PEM key, which only the program age can use; decrypt with age -d first',
  ],
  [/\bage1[a-z\d]{50}/, 'it has only a public key; name the file with the line AGE-SECRET-KEY-…'],
  [/^\s*(QUdFLVNFQ1JFVC1LRVkt|IyBjcmVhdGVk)/, 'it is in base64, as in a Kubernetes Secret; decode it with base64 -d'],
];

/** The secret keys in a file. They may be indented or quoted, or the value of a variable. */
export function readIdentities(path: string | undefined): string[] {
  if (path === undefined) return [];
  const identityError = (why: string) => new CliError(`cannot read the file of --identity: ${why}`);
  if (/AGE-SECRET-KEY-(PQ-)?1/.test(path)) throw identityError('this is the key itself; name the file that holds it');
  let text: string;
  try {
    const bytes = readFileSync(path);
    if (bytes.indexOf('age-encryption.org/') === 0) throw new Error(encryptedIdentity);
    text = keyText(bytes);
  } catch (error) {
    throw identityError(describeFileError(error as Error).replace(path, '…'));
  }
  const identities = text.replace(/^\s*#.*/gm, '').match(/\bAGE-SECRET-KEY-(PQ-)?1[A-Z\d]+/gi);
  if (identities) return identities.map((identity) => identity.toUpperCase());
  const unsupportedReason = unsupportedIdentities.find(([pattern]) => pattern.test(text))?.[1];
  throw identityError(unsupportedReason ?? 'no line begins with AGE-SECRET-KEY-; name a file that age-keygen wrote');
}

/** The keys in the values of `--recipient`. Each may be a whole recipients file, or what `age-keygen` prints. */
export function recipientsIn(values: readonly string[]): string[] {
  return values.flatMap((value) => {
    const lines = keyText(value).split('\n');
    const keys = lines.map((line) => line.trim().replace(/^Public key: /i, '')).filter((line) => /^[^#]/.test(line));
    // Reject an empty value, which would otherwise silently turn encryption off.
    if (keys.length === 0) throw badRecipient('is empty');
    if (keys.some((key) => key.startsWith('ssh-'))) throw badRecipient('is an SSH key, which is not supported');
    if (keys.some((key) => /^age1(?!pq1|tag1|tagpq1)[a-z]+1/.test(key))) throw badRecipient('needs an age plugin');
    return keys;
  });
}

export const badRecipient = (fault: string): CliError =>
  new CliError(`a recipient ${fault}; age-keygen -y FILE prints a public key, which begins with age1`, 2);
