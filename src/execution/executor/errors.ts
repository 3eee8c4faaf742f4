/** Errors for requests that the executor refuses or abandons. They match the kernel's errors for plain commands. */

import { type GiveUpReason, MAX_RECORD_BYTES } from '../../core/store/store.js';
import type { MessageName } from '../../shared/protocol/commands.js';
import { messageNames } from '../../shared/protocol/commands.js';
import { respTexts } from '../../shared/protocol/resp.js';
import { CodedFailure, Failure } from '../commands/replies/reply.js';

const texts = respTexts();

const textOf = (name: MessageName): string => texts[messageNames.indexOf(name)]!.slice(1);

export const failure = (name: MessageName): Failure => new Failure(textOf(name));

const refusals: Readonly<Record<GiveUpReason, MessageName>> = {
  'no-leader': 'noLeader',
  timeout: 'readTimeout',
  stopping: 'stopping',
  'disk-full': 'diskFull',
  overloaded: 'overloaded',
};

/** The error of a request that has had no effect, and never will. */
export const refusedFor = (why: GiveUpReason): Failure => failure(refusals[why]);

/** The error for a request that needs a thread while the node is stopping. */
export const threadsStopped = new CodedFailure('stopping', 'TRYAGAIN this node is stopping; nothing was done');

const shutdownRefusals = [refusedFor('stopping'), threadsStopped].map(({ text }) => `-${text}\r\n`);

/** Whether an encoded RESP reply says that this node is stopping, and has done nothing. */
export const isShutdownRefusal = (reply: string): boolean => shutdownRefusals.includes(reply);

/** The error of a request whose outcome this node has not learned. */
export class Undecided extends Failure {}

export const unknownFor = (why: GiveUpReason): Failure =>
  new Undecided(textOf(why === 'stopping' ? 'stoppingUnknown' : 'writeTimeout'));

/** The outcome is unknown, because this node received the write as part of a snapshot. */
export const writeLost = new Undecided(textOf('writeLost'));

export const malformedFailure = new Failure('ERR the leader could not read the request; nothing was done');

export const tooLarge = new Failure(
  `ERR too-large request, or its writes, reply and messages, of more than ${MAX_RECORD_BYTES} bytes; nothing was done`,
);
