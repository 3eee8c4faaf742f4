/** Reads all of standard input, up to a limit. */
import { CliError } from './report.js';

/** Throws a CliError with `tooLarge` as soon as there is more than `maxBytes`, because a pipe may never end. */
export async function readInput(maxBytes: number, tooLarge: string): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of process.stdin as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > maxBytes) throw new CliError(`the input is larger than ${maxBytes / 1024 ** 2} MiB, ${tooLarge}`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
