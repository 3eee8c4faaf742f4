/** Glob patterns: what they match, and that the work is linear. */
import { expect, it } from 'vitest';
import { compileGlob, type Glob } from '../../../src/execution/commands/listing/glob.js';
import { Failure } from '../../../src/execution/commands/replies/reply.js';
import { Matcher } from '../../../src/execution/executor/listing/matcher.js';
import { SeededRandom } from '../../../src/testing/sim/random.js';
import { bytesIn } from '../../support/bytes-in.js';

const compiled = (pattern: string) => compileGlob(pattern) as Glob;

/** The rules of Redis, by plain recursion. */
function reference(pattern: string, name: string): boolean {
  if (pattern[0] === '*')
    return reference(pattern.slice(1), name) || (name !== '' && reference(pattern, name.slice(1)));
  if (pattern === '' || name === '') return pattern === name;
  const [char, rest] = [name[0]!, name.slice(1)];
  if (pattern[0] === '?') return reference(pattern.slice(1), rest);
  if (pattern[0] !== '[') {
    const at = pattern[0] === '\\' && pattern.length > 1 ? 1 : 0;
    return pattern[at] === char && reference(pattern.slice(at + 1), rest);
  }
  const [set, not, body] = /^\[(\^?)((?:\\.|[^\]]-.|[^\]])*)\]?/s.exec(pattern)!;
  const has = [...body!.matchAll(/\\(.)|(.)-(.)|(.)/gs)].some(([, escaped, a, b, plain]) =>
    a === undefined ? (escaped ?? plain) === char : (a <= char && char <= b!) || (b! <= char && char <= a),
  );
  return has !== (not === '^') && reference(pattern.slice(set.length), rest);
}

const random = new SeededRandom('glob');
const below = (limit: number) => Math.floor(random.float() * limit);
const text = (letters: string, length: number) => Array.from({ length }, () => letters[below(letters.length)]).join('');

it('random glob patterns match the same names as the reference implementation', () => {
  let matched = 0;
  for (let i = 0; i < 60_000; i++) {
    const [pattern, name] = [text('aab***??[[]]^-\\\0\xff', below(9)), text('aaab]-\\\x1f \xff', below(6))];
    const expected = reference(pattern, name);
    if (compiled(pattern).matches(name) !== expected) expect.fail(JSON.stringify({ pattern, name, expected }));
    if (expected) matched++;
  }
  expect(matched).toBeGreaterThan(2_000);
});

it.each([
  31, 32, 33, 64, 65, 200, 201, 256,
])('matches a segment of %i bytes between stars as a regular expression does', (length) => {
  for (let i = 0; i < 200; i++) {
    const name = text('aaaaaaaaaaaaaaab', 600);
    const from = below(600 - length);
    const part = [...name.slice(from, from + length)];
    if (i % 2 === 0) part[below(length)] = 'b';
    if (i % 4 < 2) part[below(length)] = '?';
    const expected = new RegExp(`${part.join('').replace('?', '.')}.*b.`).test(name);
    expect(compiled(`*${part.join('')}*b*?`).matches(name)).toBe(expected);
  }
});

it.each([
  ['a long suffix', `*${'a'.repeat(8_192)}b`],
  ['a long part between stars', `*${'a'.repeat(8_192)}b*`],
  ['a long set', `*[${'b'.repeat(16_384)}]*`],
  ['many stars', `${'a*'.repeat(1_000)}b*`],
  ['a long suffix with wildcards', `*${'a?'.repeat(4_096)}b`],
  ['the longest part with wildcards', `*${'a?'.repeat(127)}ab*`],
])('matching %s takes work linear in the length of the key name', (_, pattern) => {
  let work = 0;
  const spend = (more: number) => {
    work += more;
  };
  expect(compiled(pattern).matches('a'.repeat(16_384), { spend })).toBe(false);
  expect(work).toBeLessThan(25 * 16_384);
});

it('the pattern complexity limit applies only to wildcards between stars', () => {
  const uuid = [8, 4, 4, 4, 12].map((digits) => '[0-9a-f]'.repeat(digits)).join('-');
  expect(compiled(`*:${uuid}:*`).matches('job:123e4567-e89b-12d3-a456-426614174000:state')).toBe(true);
  expect(compiled(`*${'\\?'.repeat(1_000)}*`).matches('?'.repeat(1_001))).toBe(true);
  expect(compileGlob(`*${'?'.repeat(257)}*`)).toBeInstanceOf(Failure);
  expect(compileGlob(`${'*?'.repeat(257)}*`)).toBeInstanceOf(Failure);
});

it("pattern-matching jobs share each loop iteration's budget, so a short job does not wait for a long one", async () => {
  const deferred: (() => void)[] = [];
  const matcher = new Matcher({ defer: (callback) => void deferred.push(callback) });
  const done: string[] = [];
  const job = (name: string, items: number) =>
    matcher.each(new Array<string>(items).fill(name), () => {
      matcher.spend(1_000_000);
      done.push(name);
    });
  const jobs = [job('a', 8), job('b', 8), job('c', 1)];
  for (let before = 0; deferred.length > 0; deferred.shift()!()) {
    expect(done.length - before).toBeLessThanOrEqual(2);
    before = done.length;
  }
  await Promise.all(jobs);
  expect([done.length, done.indexOf('c')]).toEqual([17, 6]);
});

it('a listed key with surrogate escapes decodes to its original bytes', () => {
  const valid = 'a\x7f\x80\u07ff\u0800\uffff😀\u{10080}\u{10ffff}';
  expect(bytesIn(`\udc80${valid}\udcff`)).toBe(`\x80${Buffer.from(valid).toString('latin1')}\xff`);
});
