/** The archive errors that callers handle specially. */
import { CliError } from '../terminal/report.js';

/** A single object is corrupt, so the caller can try another object. Not used if the storage or key is unavailable. */
export class Damaged extends CliError {}

/** A fault of the storage that no retry in this process can cure. */
export class Permanent extends CliError {}
