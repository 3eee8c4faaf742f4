/**
 * The segments of one cluster, packed as numbers. A year without retention is 3 million segments, which a directory and
 * some S3 servers list in any order. So they must be sorted in memory, where each takes 44 bytes.
 */
import { keyOf, type ObjectInfo, type StoredObject } from './names.js';

const Column = { after: 0, last: 1, dateMs: 2, bytes: 3, isEncrypted: 4 } as const;
const columns = 5;
const pageRows = 4_096;

export class SegmentTable {
  length = 0;
  readonly #cluster: string;
  readonly #pages: Float64Array[] = [];
  /** The row numbers in the order of the log. Undefined until the first read after a change. */
  #order: Uint32Array | undefined;

  constructor(cluster: string) {
    this.#cluster = cluster;
  }

  add({ after, last, dateMs, bytes, key }: StoredObject): void {
    const row = this.length++ % pageRows;
    if (row === 0) this.#pages.push(new Float64Array(pageRows * columns));
    this.#pages.at(-1)!.set([after, last, dateMs, bytes, Number(key.endsWith('.age'))], row * columns);
    this.#order = undefined;
  }

  /** The segment at this position in the order of the log. */
  at(position: number): StoredObject {
    this.#order ??= this.#sorted();
    const row = this.#order[position]!;
    return new Row(this.#cluster, (column) => this.#cell(row, column));
  }

  #cell(row: number, column: number): number {
    return this.#pages[Math.floor(row / pageRows)]![(row % pageRows) * columns + column]!;
  }

  #sorted(): Uint32Array {
    const compareColumn = (column: number, a: number, b: number): number =>
      this.#cell(a, column) - this.#cell(b, column);
    const compare = (a: number, b: number) =>
      compareColumn(Column.after, a, b) || compareColumn(Column.last, a, b) || compareColumn(Column.dateMs, a, b);
    const rows = new Uint32Array(this.length).map((_, row) => row);
    // Most servers list in order already. Skipping the sort saves 16 bytes per row.
    return rows.every((row) => row === 0 || compare(row - 1, row) <= 0) ? rows : rows.sort(compare);
  }
}

/** One segment of the table. Its key is formatted on demand, because most rows are only compared. */
class Row implements ObjectInfo {
  readonly kind = 'segment';
  readonly cluster: string;
  readonly after: number;
  readonly last: number;
  readonly dateMs: number;
  readonly bytes: number;
  readonly #isEncrypted: boolean;

  constructor(cluster: string, cell: (column: number) => number) {
    this.cluster = cluster;
    this.after = cell(Column.after);
    this.last = cell(Column.last);
    this.dateMs = cell(Column.dateMs);
    this.bytes = cell(Column.bytes);
    this.#isEncrypted = cell(Column.isEncrypted) === 1;
  }

  get key(): string {
    return keyOf(this, this.#isEncrypted);
  }
}
