/** The errors of requests that could not run to their end outside a round. Their text names the kind of request. */
import { Failure } from '../../commands/replies/reply.js';
import type { Program } from '../run-request.js';

type Subject = 'script' | 'command' | 'transaction' | 'request';

export class RunFailure extends Failure {
  readonly #reason: (subject: Subject) => string;

  /** `code` is ERR for an aborted request and TRYAGAIN for a rejected one. The text says "script"; see `forProgram`. */
  constructor(code: 'ERR' | 'TRYAGAIN', reason: (subject: Subject) => string) {
    super(`${code} ${reason('script')}; nothing was done`);
    this.#reason = reason;
  }

  /** Returns this error, reworded for the kind of `program`: a script, command or transaction. */
  forProgram(program: Program): Failure {
    if (program.kind === 'replay') return new Failure(`${this.code} ${this.#reason('transaction')}; nothing was done`);
    if (program.kind === 'etcd') return new Failure(`${this.code} ${this.#reason('request')}; nothing was done`);
    const code = program.kind === 'exec' && this.code === 'ERR' ? 'EXECABORT' : this.code;
    return new Failure(`${code} ${this.#reason(Array.isArray(program) ? 'command' : 'script')}; nothing was done`);
  }
}

/** The error for a long request that was terminated from outside. */
export const endedFailure = (how: string): RunFailure => new RunFailure('ERR', (subject) => `the ${subject} ${how}`);

export const contentionFailure = new RunFailure(
  'TRYAGAIN',
  (subject) => `keys of the ${subject} changed each time while it ran`,
);
