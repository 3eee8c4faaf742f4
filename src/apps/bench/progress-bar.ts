const BAR_COLUMNS = 24;
const LINE_COLUMNS = 60;

/** One line on standard error that shows how much of a benchmark is left. Silent unless that is a terminal. */
export class ProgressBar {
  readonly #steps: number;
  #done = 0;
  #firstDoneAtMs = 0;

  constructor(steps: number) {
    this.#steps = steps;
    this.#draw('filling and checking the stores');
  }

  /** The first step includes the setup, so the estimate leaves it out. */
  step(count: number): void {
    this.#done += count;
    if (this.#done === 1) this.#firstDoneAtMs = performance.now();
    else {
      const stepMs = (performance.now() - this.#firstDoneAtMs) / (this.#done - 1);
      this.#draw(`about ${Math.ceil((stepMs * (this.#steps - this.#done)) / 1000)} s left`);
    }
  }

  clear(): void {
    if (process.stderr.isTTY) process.stderr.write(`\r${this.#fit('')}\r`);
  }

  #draw(text: string): void {
    const bar = '█'.repeat(Math.round((BAR_COLUMNS * this.#done) / this.#steps)).padEnd(BAR_COLUMNS, '░');
    if (process.stderr.isTTY) process.stderr.write(`\r${this.#fit(`${bar} ${text}`)}`);
  }

  /** A line that wraps could not be overwritten. */
  #fit(line: string): string {
    return line.padEnd(LINE_COLUMNS).slice(0, (process.stderr.columns || LINE_COLUMNS) - 1);
  }
}
