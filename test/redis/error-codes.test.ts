/**
 * Programs branch on the code of an error, so a released text keeps its code on the line protocol.
 * released-errors.json lists the texts by code, with `x` for a name and 7 for a number. Add to it, and change no pair.
 */
import { describe, expect, it } from 'vitest';
import { lineReply } from '../../src/commands/replies/line-reply.js';
import { pack, unpack } from '../../src/commands/replies/packed.js';
import { Failure, Ready, type Reply, ScriptFailure } from '../../src/commands/replies/reply.js';
import { read } from '../support/sources.js';

const released: Readonly<Record<string, readonly string[]>> = JSON.parse(read('test/redis/released-errors.json'));

const codeOf = (reply: Reply): string => lineReply(reply, false).split(' ', 2).join(' ');

/** A client would run a script again after one of these codes. */
const retryable = ['no-leader', 'timeout', 'stopping', 'lost', 'disk-full', 'session', 'order'];

describe.each(Object.entries(released))('the released texts of %s', (code, texts) => {
  const withOtherCode = (expected: string, replyOf: (text: string) => Reply) =>
    texts.filter((text) => codeOf(replyOf(text)) !== expected);

  it('keep their code if they come from the kernel or from another member', () => {
    expect(withOtherCode(code, (text) => new Ready(`-${text}\r\n`))).toEqual([]);
    expect(withOtherCode(code, (text) => unpack(pack(new Failure(text))))).toEqual([]);
  });

  it('keep their code if a script returns them, unless a client would retry', () => {
    const isRetryable = code.startsWith('UNKNOWN ') || retryable.includes(code.slice('ERR '.length));
    expect(withOtherCode(isRetryable ? 'ERR failed' : code, (text) => new ScriptFailure(text))).toEqual([]);
  });
});
