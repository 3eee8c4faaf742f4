/** The search for a node, on a platform with a fake clock. */
import { afterEach, expect, it, vi } from 'vitest';
import { isFound, type Outcome, Search } from '../../src/client/core/discovery.js';
import type { Platform, Wire } from '../../src/client/core/platform.js';

afterEach(() => vi.useRealTimers());

/** Searches one node that answers its greeting after `delayMs`. */
async function search(delayMs: number, login?: { user: string; password: string }): Promise<Outcome> {
  // A simulation of an earlier file may still be running out on `setImmediate`.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  const address = { host: 'node', port: 8080 };
  let reply = (_line: Buffer): void => {};
  const lines = [...(login ? ['OK'] : []), '[]', '{"leader":1}'];
  const answer = (): void => {
    for (const line of lines) reply(Buffer.from(line));
  };
  const on: Wire['on'] = (handlers) => {
    reply = handlers.reply;
  };
  const wire: Wire = {
    address,
    heardMs: 0,
    takesLogin: true,
    on,
    send: () => setTimeout(answer, delayMs),
    pause() {},
    resume() {},
    close() {},
  };
  const platform: Platform = {
    now: Date.now,
    after(ms, callback) {
      const timer = setTimeout(callback, ms);
      return { cancel: () => clearTimeout(timer) };
    },
    defer: queueMicrotask,
    afterInput: queueMicrotask,
    random: () => 0,
    open: async () => wire,
  };
  const wanted = { addresses: [address], needsLeader: false, rejectionOf: () => undefined };
  const outcome = new Promise<Outcome>((done) => new Search({ platform, login }, wanted, done));
  await vi.runAllTimersAsync();
  return outcome;
}

it('allows a longer connection timeout when a password has to be checked', async () => {
  const login = { user: 'app', password: 'secret' };
  expect(isFound(await search(5_000))).toBe(false);
  expect(isFound(await search(5_000, login))).toBe(true);
  expect(isFound(await search(11_000, login))).toBe(false);
});
