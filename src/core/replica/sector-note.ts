/**
 * A file that a node keeps roughly up to date, and can do without. It is one line, padded with spaces to a sector: a
 * CRC32C of the rest, then words. It is overwritten in place, so a full disk does not stop it. Nothing waits for a
 * write, and its owner repeats one that has failed.
 */
import { catchDiskError } from '../../shared/env/disk-errors.js';
import type { Disk, DiskFile } from '../../shared/env/env.js';
import { join, readWhole } from '../log/files.js';
import { SECTOR } from '../log/segments/sector.js';
import type { Crc32c } from '../log/types.js';

type Words = readonly (string | number)[];

export function encodeNote(words: Words, crc32c: Crc32c): Buffer {
  const text = words.join(' ');
  return Buffer.from(`${crc32c(Buffer.from(text)) >>> 0} ${text}`.padEnd(SECTOR));
}

export class SectorNote {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #crc32c: Crc32c;
  isWriting = false;

  constructor(disk: Disk, directory: string, name: 'clock' | 'committed', crc32c: Crc32c) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = join(directory, name);
    this.#crc32c = crc32c;
  }

  /** The words, or none if the file is missing or damaged. */
  read(): string[] {
    let words: string[] = [];
    catchDiskError(() => {
      const bytes = Buffer.from(readWhole(this.#disk, this.#path) ?? []);
      const found = bytes.toString('latin1').trimEnd().split(' ').slice(1);
      if (bytes.equals(encodeNote(found, this.#crc32c))) words = found;
    });
    return words;
  }

  /** Calls `stored` once the words are durable. */
  write(words: Words, stored: () => void): void {
    catchDiskError(() => {
      const file = this.#open();
      file.write(encodeNote(words, this.#crc32c), 0, (error) => {
        this.isWriting = false;
        if (!error) stored();
        catchDiskError(() => file.close());
      });
      this.isWriting = true;
    });
  }

  writeSync(words: Words): void {
    catchDiskError(() => {
      const file = this.#open();
      catchDiskError(() => file.writeSync(encodeNote(words, this.#crc32c), 0));
      file.close();
    });
  }

  #open(): DiskFile {
    if (!this.#disk.exists(this.#path)) {
      this.#disk.open(this.#path, { create: true }).close();
      this.#disk.syncDir(this.#directory);
    }
    return this.#disk.open(this.#path, { dsync: true });
  }
}
