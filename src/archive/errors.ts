/** The errors of an archive that its callers treat differently from the rest. */
import { CliError } from '../terminal/report.js';

/** One object is corrupt. Unlike with an unreachable storage or a missing key, the caller can try another. */
export class Damaged extends CliError {}

/** A fault of the storage that no retry in this process can cure. */
export class Permanent extends CliError {}
