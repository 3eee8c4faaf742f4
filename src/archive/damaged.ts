import { CliError } from '../terminal/report.js';

/** A fault of one object. Unlike with an unreachable storage or a missing key, another object may serve instead. */
export class Damaged extends CliError {}
