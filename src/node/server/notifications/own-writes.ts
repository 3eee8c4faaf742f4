/**
 * Finds the writer of a change, for CLIENT TRACKING NOLOOP. The change ring does not record writers, but a round's
 * results list each run's revisions. The node reads the results after the ring, so changes wait here until the end of
 * the loop iteration.
 *
 * Invariant: a change whose writer is unknown counts as another client's. That only costs a spare invalidation.
 */

export class OwnWrites<Writer> {
  /** Both lists are sorted by revision. */
  readonly #runs: { readonly writer: Writer; readonly first: number; readonly last: number }[] = [];
  readonly #changes: { readonly key: string; readonly database: number; readonly revision: number }[] = [];

  get hasChanges(): boolean {
    return this.#changes.length > 0;
  }

  addRun(writer: Writer, first: number, last: number): void {
    if (first <= last) this.#runs.push({ writer, first, last });
  }

  /** Records a change. Revision 0 marks a change that no client made. */
  addChange(key: string, database: number, revision: number): void {
    this.#changes.push({ key, database, revision });
  }

  drain(visit: (key: string, database: number, writer: Writer | undefined) => void): void {
    let at = 0;
    for (const { key, database, revision } of this.#changes.splice(0)) {
      while (at < this.#runs.length && this.#runs[at]!.last < revision) at++;
      const run = this.#runs[at];
      visit(key, database, run && run.first <= revision ? run.writer : undefined);
    }
    this.#runs.splice(0, at);
  }
}
