/**
 * Quotes a name for a command that people will copy. Messages escape invisible characters and rewrite this program's
 * commands, so a name with either is written as bytes.
 */
export function shellWord(text: string): string {
  if (/^[\w./:@-]+$/.test(text)) return text;
  if (!/[\p{C}\p{Default_Ignorable_Code_Point}]|[^\S ]|distributed /u.test(text))
    return `'${text.replaceAll("'", "'\\''")}'`;
  const bytes = Buffer.from(text).toString('latin1');
  return `$'${bytes.replace(/[^!-&(-[\]-~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`)}'`;
}
