/** A storage in a directory. An object is written under a temporary name, synced, and renamed. */
import { randomBytes } from 'node:crypto';
import { createReadStream, type Dirent, statSync } from 'node:fs';
import { mkdir, open, opendir, rename, rm, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { CliError } from '../terminal/report.js';
import { describeFileError } from '../transfer/streams.js';
import { Damaged } from './errors.js';
import type { Body, Storage } from './types.js';

const temporaryName = (): string => `.distributed-${randomBytes(8).toString('hex')}.partial`;
const isTemporary = (name: string): boolean => /^\.distributed-[\da-f]{16}\.partial$/.test(name);
/** A temporary file that nothing has written to for this long belongs to a process that was killed. */
const abandonedMs = 3_600_000;
const batchEntries = 256;

export class DirectoryStorage implements Storage {
  readonly name: string;
  readonly #root: string;
  readonly #sweptDirectories = new Set<string>();

  constructor(location: string) {
    this.name = location.replace(/(?<=.)\/+$/, '');
    this.#root = resolve(location);
  }

  async *list(prefix: string): AsyncGenerator<{ key: string; bytes: number }> {
    try {
      yield* this.#walk('', prefix);
    } catch (error) {
      const { path = this.#root } = error as NodeJS.ErrnoException;
      throw new CliError(`cannot list ${path === this.#root ? this.name : path}: ${describeFileError(error as Error)}`);
    }
  }

  async *get(key: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    try {
      yield* createReadStream(join(this.#root, key), { signal });
    } catch (error) {
      const failure = this.#failure('read', key, error);
      throw (error as NodeJS.ErrnoException).code === 'EIO' ? new Damaged(failure.message) : failure;
    }
  }

  async put(key: string, body: Body): Promise<void> {
    const throwWriteError = (error: unknown): never => {
      throw this.#failure('write', key, error);
    };
    const path = join(this.#root, key);
    const temporaryPath = join(dirname(path), temporaryName());
    await this.#prepare(dirname(path)).catch(throwWriteError);
    const file = await open(temporaryPath, 'wx', 0o600).catch(throwWriteError);
    try {
      for await (const bytes of body) await file.appendFile(bytes).catch(throwWriteError);
      await file.sync().catch(throwWriteError);
      await file.close().catch(throwWriteError);
      await rename(temporaryPath, path).catch(throwWriteError);
      await syncDirectory(dirname(path)).catch(throwWriteError);
    } catch (error) {
      await file.close().catch(() => {});
      await rm(temporaryPath, { force: true }).catch(() => {});
      throw error;
    }
  }

  async delete(key: string): Promise<void> {
    await rm(join(this.#root, key), { force: true }).catch((error) => {
      throw this.#failure('delete', key, error);
    });
  }

  async *#walk(parentPrefix: string, prefix: string): AsyncGenerator<{ key: string; bytes: number }> {
    for await (const entries of entriesOf(join(this.#root, parentPrefix))) {
      const keys = entries
        // Skip lost+found, which exists if the archive has its own volume, and which only root can read.
        .filter(({ name }) => !isTemporary(name) && name !== 'lost+found')
        .map((entry) => parentPrefix + entry.name + (entry.isDirectory() ? '/' : ''));
      for (const key of keys) {
        if (key.endsWith('/')) {
          if (key.startsWith(prefix) || prefix.startsWith(key)) yield* this.#walk(key, prefix);
        } else if (key.startsWith(prefix)) {
          // Use `statSync`: an async stat costs several times as much, and the event loop still runs between batches.
          const stats = statSync(`${this.#root}/${key}`, { throwIfNoEntry: false });
          if (stats?.isFile()) yield { key, bytes: stats.size };
        }
      }
    }
  }

  /** Creates a directory durably, and once an hour removes what killed writers have left in it. */
  async #prepare(directory: string): Promise<void> {
    const firstCreatedPath = await mkdir(directory, { recursive: true, mode: 0o700 });
    if (firstCreatedPath !== undefined)
      for (
        let createdPath = directory;
        createdPath.length >= firstCreatedPath.length;
        createdPath = dirname(createdPath)
      )
        await syncDirectory(dirname(createdPath));
    if (this.#sweptDirectories.has(directory)) return;
    this.#sweptDirectories.add(directory);
    setTimeout(() => this.#sweptDirectories.delete(directory), abandonedMs).unref();
    for await (const entries of entriesOf(directory))
      for (const { name } of entries.filter((entry) => isTemporary(entry.name))) {
        const stats = await stat(join(directory, name)).catch(ignoreNotFound);
        if (stats && Date.now() - stats.mtimeMs > abandonedMs) await rm(join(directory, name), { force: true });
      }
  }

  #failure(verb: string, key: string, error: unknown): CliError {
    return new CliError(`cannot ${verb} ${this.name}/${key}: ${describeFileError(error as Error)}`);
  }
}

/** Reads a directory in batches, because it may hold millions of files. */
async function* entriesOf(path: string): AsyncGenerator<Dirent[]> {
  const batch: Dirent[] = [];
  for await (const entry of (await opendir(path, { bufferSize: batchEntries }).catch(ignoreNotFound)) ?? [])
    if (batch.push(entry) === batchEntries) yield batch.splice(0);
  yield batch;
}

function ignoreNotFound(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
}

async function syncDirectory(path: string): Promise<void> {
  // Windows cannot sync a directory.
  if (process.platform === 'win32') return;
  const directory = await open(path, 'r');
  await directory.sync().finally(() => directory.close());
}
