/** The confirmation prompt for irreversible actions. */
import { createInterface } from 'node:readline';

/** Asks on the terminal. Ctrl-C and the end of the input mean no. */
export async function isConfirmed(question: string): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await new Promise<string>((answered) => {
    lines.once('close', () => answered(''));
    lines.question(`${question} [y/N] `, answered);
  });
  lines.close();
  return /^y(es)?$/i.test(answer.trim());
}
