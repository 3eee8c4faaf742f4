import { describe, expect, it } from 'vitest';
import { kindOf, sessionCommandOf, takesSequence } from '../../src/client/command-kind.js';

describe('the kind of a line', () => {
  it.each([
    ['INCR a', 'write'],
    ['GETX a', 'write'],
    ['GET a', 'read'],
    ['PING', 'constant'],
    ['', 'constant'],
    ['BEGIN', 'begin'],
    ['BEGIN;', 'begin'],
    ['SEQ 1 BEGIN', 'begin'],
    ['COMMIT now', 'commit'],
    ['commit ifvalue "a lock" "a \\" b"', 'commit'],
    ['COMMIT IFVALUE a "b', 'commit'],
    ['SEQ 2 FROM 1 ORDERED COMMIT IFVALUE a b', 'commit'],
    ['COMMIT with 3 SET a 1', 'commit'],
    ['SEQ 2 COMMIT IFVALUE "a lock" b WITH 3 SET a 1', 'commit'],
    ['SEQ 2 ORDERED COMMIT', 'commit'],
    ['ATOMIC IFEXISTS a', 'write'],
    ['ENTRY a', 'read'],
    ['STRLEN a', 'read'],
    ['EVAL_RO x 0', 'read'],
    ['EVAL x 0', 'write'],
    ['PUBLISH c m', 'write'],
    ['INFO', 'constant'],
    ['REPLIES RAW', 'constant'],
    ['QUIT now', 'constant'],
    ['SEQ 1 FROM 1 COMMIT', 'commit'],
    ['seq 1 commit', 'commit'],
    ['ROLLBACK now', 'constant'],
    ['SEQ 1 ROLLBACK', 'write'],
    ['SEQ 1 DEL COMMIT', 'write'],
  ])('"%s" is classified as %s, however many blanks it has', (line, kind) => {
    for (let count = 1; count < 140; count++) {
      const blanks = ' '.repeat(count);
      for (const text of [blanks + line, line.replaceAll(' ', blanks), `\t${line}${blanks}\r`])
        expect(kindOf(Buffer.from(text)), JSON.stringify(text)).toBe(kind);
    }
  });

  it('is the same for quoted and unquoted arguments', () => {
    const lines = ['"ROLLBACK"', String.raw`"\u0042EGIN"`, '"SEQ" 1 "FROM" 1 "COMMIT"', '"GET', '"" a'];
    expect(lines.map((line) => kindOf(Buffer.from(line)))).toEqual(['rollback', 'begin', 'commit', 'write', 'write']);
  });

  it('only Redis commands that may write get a sequence number', () => {
    const lines = ['mset a 1', 'EVALSHA x 0', 'FLUSHALL', 'STRLEN a', 'EVAL_RO x 0', 'PUBLISH c m', 'SCRIPT FLUSH'];
    expect(lines.filter((line) => takesSequence(Buffer.from(line)))).toEqual(lines.slice(0, 3));
  });

  it('is recognized for an indented write and an indented SESSION', () => {
    const indented = (line: string) => Buffer.from(' '.repeat(64) + line);
    expect(takesSequence(indented('INCR a'))).toBe(true);
    expect(sessionCommandOf(indented('SESSION'))).toBe('SESSION');
  });
});
