/** Reads a password from standard input: from a terminal, which does not show it, or from a pipe. */
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import { decodeText, isMisdecoded } from '../base/secret-text.js';
import { CliError, printNotice } from '../terminal/report.js';

/** Far more than any password has. Input without an end must not fill the memory. */
const maxPasswordChars = 16_384;

const tooLong = () => new CliError('the password is longer than 16,384 characters; choose a shorter one', 2);
const noPassword = () => new CliError('there is no password: type one, or send it as a line of standard input', 2);

/**
 * Reads a password from the first line of piped input, without waiting for EOF. If the input has a UTF-8 byte-order
 * mark, also returns the password with the mark, because a program that reads the same file would send that form.
 */
export async function readPasswords(): Promise<readonly string[]> {
  let bytes = Buffer.alloc(0);
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    bytes = Buffer.concat([bytes, chunk]);
    const text = decodeText(bytes, true);
    if (/[\n\0]/.test(text) || text.length > maxPasswordChars) break;
  }
  if (bytes.length === 0) throw noPassword();
  const line = decodeText(bytes).split('\n')[0]!;
  if (line.length > maxPasswordChars) throw tooLong();
  if (isMisdecoded(line)) throw new CliError('the password is not text in UTF-8 or UTF-16; save the file as UTF-8', 2);
  // For example, `echo secret > file` in cmd.exe adds a trailing space.
  if (line !== line.trim()) printNotice('the password begins or ends with white space, which is part of it');
  if (!bytes.toString().startsWith('\ufeff')) return [line];
  printNotice('the input begins with a byte-order mark; the password works with and without it');
  return [line, `\ufeff${line}`];
}

/** Asks on the terminal, which does not show the answer. */
export const askSecret = async (question: string): Promise<string> => (await askSecrets([question]))[0]!;

/** Asks one question after the other on the terminal. A user may type ahead. */
export function askSecrets(questions: readonly string[]): Promise<readonly string[]> {
  const mutedOutput = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output: mutedOutput, terminal: true });
  // Terminal echo is off from here on.
  const say = (text: string) => process.stderr.write(text);
  const answers: string[] = [];
  say(questions[0]!);
  return new Promise((resolve, reject) => {
    lines.on('line', (line) => {
      if (answers.length === questions.length) return;
      answers.push(line);
      if (answers.length < questions.length) {
        say(`\n${questions[answers.length]}`);
        return;
      }
      resolve(answers);
      lines.close();
    });
    const checkLength = (): void => {
      if (lines.line.length <= maxPasswordChars) return;
      reject(tooLong());
      lines.close();
    };
    process.stdin.on('keypress', checkLength);
    lines.once('close', () => {
      process.stdin.off('keypress', checkLength);
      say('\n');
      reject(noPassword());
    });
  });
}
