/** Reads a password from standard input: from a terminal, which does not show it, or from a pipe. */
import { createInterface, type Key } from 'node:readline';
import { Writable } from 'node:stream';
import { CliError, printNotice } from '../apps/terminal/report.js';
import { asUtf8, BadText, decodeText } from '../shared/base/text.js';
import { eraseIfDumb } from './dumb-terminal.js';

/** Far more than any password has. Input without an end must not fill the memory. */
const maxPasswordChars = 16_384;

const tooLong = () => new CliError('the password is longer than 16,384 characters; choose a shorter one', 2);
const noPassword = () => new CliError('there is no password: type one, or send it as a line of standard input', 2);

/**
 * Reads a password from the first line of piped input, without waiting for EOF. If the input has a UTF-8 byte-order
 * mark, also returns the password with the mark, because a program that reads the same file would send that form.
 */
export async function readPasswords(): Promise<readonly string[]> {
  let input = '';
  let line: string;
  try {
    for await (const chunk of asUtf8(process.stdin)) {
      input += chunk.toString('latin1');
      if (/[\r\n]/.test(input)) break;
      if (input.length > 3 * (maxPasswordChars + 1)) throw tooLong();
    }
    line = decodeText(Buffer.from(input.split(/[\r\n]/)[0]!, 'latin1'));
    // UTF-16 without a byte-order mark can pass for UTF-8 until its line end.
    if (/^[^\r\n]*[\r\n]?\0/.test(input)) throw new BadText('it has a zero byte; save the file as UTF-8');
  } catch (error) {
    throw error instanceof BadText ? new CliError(`cannot read the password: ${error.message}`, 2) : error;
  }
  if (input === '') throw noPassword();
  if (line.length > maxPasswordChars) throw tooLong();
  // For example, `echo secret > file` in cmd.exe adds a trailing space.
  if (line !== line.trim()) printNotice('the password begins or ends with white space, which is part of it');
  if (!input.startsWith('\xef\xbb\xbf')) return [line];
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
    const onKey = (_text: string, key: Key): void => {
      eraseIfDumb(lines, key);
      if (lines.line.length <= maxPasswordChars) return;
      reject(tooLong());
      lines.close();
    };
    process.stdin.on('keypress', onKey);
    lines.once('close', () => {
      process.stdin.off('keypress', onKey);
      say('\n');
      reject(noPassword());
    });
  });
}
