/**
 * The machine-readable part of a log line: `--log-format json` prints these properties beside the text.
 *
 * Texts may change with any release, and names of events may not. Each name is written in one place, as a literal, and
 * listed in docs/operating/monitoring.md (test/docs-events.smoke.test.ts).
 */
export interface LogEvent {
  /** The event name, in the form `subject.what-happened`. */
  readonly event: `${string}.${string}`;
  /** Set if the log line explains why the node cannot serve requests. */
  readonly unavailable?: true;
  /** Reserved names: the logger adds these fields to every line. */
  readonly time?: never;
  readonly level?: never;
  readonly node?: never;
  readonly message?: never;
  readonly [field: string]: string | number | boolean | undefined;
}
