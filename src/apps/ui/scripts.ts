/** Tells which command, script or function an entry of the slow log belongs to, and reads their sources. */
import { createHash } from 'node:crypto';
import type { Bytes, Subject } from './api.js';
import { type Link, toBuffer } from './link.js';
import { hasReplyCode } from './problem.js';

const maxKnownScripts = 1_000;
const titleLength = 100;
/** The slow log truncates an argument to this many bytes, and appends `cutMark`. */
const excerptBytes = 128;
const cutMark = /\.\.\. \(\d+ more bytes\)$/;

const sha1 = (bytes: Buffer): string => createHash('sha1').update(bytes).digest('hex');
const isCommand = (name: string, args: readonly Bytes[]): boolean =>
  args.length > 1 && args[0]!.toUpperCase().replace(/_RO$/, '') === name;

/** Returns a script's title: its first line of text, often a comment that says what the script does. */
function titleOf(source: Bytes): Bytes {
  const line = /^(?!#!)[ \t[=-]*(\p{L}.*)/mu.exec(source.slice(0, 1_000))?.[1] ?? '';
  return [...line].slice(0, titleLength).join('');
}

/** Reads the source of a script or function. Null if the cluster lacks it. */
export async function readSource(link: Link, kind: 'script' | 'function', name: Bytes): Promise<Bytes | null> {
  try {
    if (kind === 'script') return await link.read<Bytes>('SCRIPT', 'SHOW', name);
    type Library = { library_name: string; functions: { name: string }[]; library_code?: Bytes };
    const list = (...options: string[]) => link.read<Library[]>('FUNCTION', 'LIST', ...options);
    const hasFunction = ({ functions }: Library) =>
      functions.some((one) => one.name.toLowerCase() === name.toLowerCase());
    const library = (await list()).find(hasFunction)?.library_name;
    return library ? ((await list('LIBRARYNAME', library, 'WITHCODE')).find(hasFunction)?.library_code ?? null) : null;
  } catch (error) {
    if (hasReplyCode(error, 'no-script')) return null;
    throw error;
  }
}

export class Subjects {
  /** Known scripts, by their own digest and by their excerpt's: clients send EVAL first, then EVALSHA. */
  readonly #scripts = new Map<string, Subject>();

  /** Fetches an EVALSHA script's source once, for its title. Runs in the background, as it may wait for a leader. */
  learn(link: Link, args: readonly Bytes[]): void {
    if (!isCommand('EVALSHA', args)) return;
    const script = this.of(args);
    if (this.#scripts.has(script.name)) return;
    if (this.#scripts.size >= maxKnownScripts) this.#scripts.clear();
    this.#scripts.set(script.name, script);
    readSource(link, 'script', script.name).then(
      (source) => source !== null && this.#add(source),
      (error: unknown) => hasReplyCode(error, 'denied') || this.#scripts.delete(script.name),
    );
  }

  of(args: readonly Bytes[]): Subject {
    const [command = '', firstArg = ''] = args;
    if (isCommand('FCALL', args)) return { kind: 'function', name: firstArg };
    if (isCommand('EVALSHA', args))
      return this.#scripts.get(firstArg.toLowerCase()) ?? { kind: 'script', name: firstArg.toLowerCase() };
    if (!isCommand('EVAL', args)) return { kind: 'command', name: command.toUpperCase() };
    const name = sha1(toBuffer(firstArg));
    const kind = cutMark.test(firstArg) ? 'excerpt' : 'script';
    return this.#scripts.get(name) ?? { kind, name, title: titleOf(firstArg), source: firstArg };
  }

  #add(source: Bytes): void {
    const bytes = toBuffer(source);
    const script: Subject = { kind: 'script', name: sha1(bytes), title: titleOf(source) };
    this.#scripts.set(script.name, script);
    if (bytes.length <= excerptBytes) return;
    const mark = Buffer.from(`... (${bytes.length - excerptBytes} more bytes)`);
    this.#scripts.set(sha1(Buffer.concat([bytes.subarray(0, excerptBytes), mark])), script);
  }
}
