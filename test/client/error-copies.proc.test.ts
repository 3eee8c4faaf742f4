/** The package's CommonJS build stands for the second copy that a bundler makes. */
import { createRequire } from 'node:module';
import { expect, it } from 'vitest';
import * as client from '../../src/client/client.js';
import * as embed from '../../src/node/embed/embed.js';

type ErrorClass = new (text: string) => Error;

it('each exported error class recognizes its errors from another copy of the package, and no others', () => {
  const load = createRequire(import.meta.url);
  const copy = { ...load('../../dist/cjs/client/client.js'), ...load('../../dist/cjs/node/embed/embed.js') };
  const exported = Object.entries({ ...client, ...embed }) as unknown as [string, ErrorClass][];
  const classes = exported.filter(([, value]) => value.prototype instanceof Error);
  expect(classes.length).toBeGreaterThanOrEqual(7);
  for (const [name, Class] of classes) {
    class Subclass extends Class {}
    const [foreign, own] = [new copy[name]('ERR a b'), new Subclass('ERR a b')];
    expect(copy[name]).not.toBe(Class);
    expect(classes.flatMap(([other, Other]) => (foreign instanceof Other ? other : []))).toEqual([name]);
    expect([own, foreign].map((error) => error instanceof Subclass)).toEqual([true, false]);
    expect([null, 'text', new Error()].some((value) => value instanceof Class)).toBe(false);
  }
});
