/** Warnings that can apply to many rows of an import. Each is printed once, with its count and first example. */
import { printable, printNotice } from '../../apps/terminal/report.js';
import { pluralize } from '../../apps/transfer/streams.js';

/** Each row of JSON can have other fields. */
const maxKinds = 1_000;

export class Notices {
  readonly #kinds = new Map<string, { count: number; readonly example: string }>();

  /** `detail` follows the number of the line. */
  add(problem: string, line: number, detail = () => ''): void {
    const kind = this.#kinds.get(problem);
    if (kind) kind.count++;
    else if (this.#kinds.size < maxKinds) this.#kinds.set(problem, { count: 1, example: `line ${line}${detail()}` });
  }

  print(): void {
    for (const [problem, { count, example }] of this.#kinds)
      printNotice(printable(`${problem} in ${pluralize(count, 'row')}, first in ${example}`));
  }
}
