/** Digests and password hashes of node:crypto. */
import { createHash, createHmac, scrypt, scryptSync, timingSafeEqual } from 'node:crypto';
import type { ScryptCost, Secrets } from './env.js';

const KEY_BYTES = 32;

/** Builds the scrypt options. Raises `maxmem`, because Node.js allows only 32 MiB by default. */
const optionsOf = (cost: ScryptCost) => ({ ...cost, maxmem: 2 * 128 * cost.N * cost.r });

export const realSecrets: Secrets = {
  digest: (bytes) => createHash('sha256').update(bytes).digest(),
  sign: (key, bytes) => createHmac('sha256', key).update(bytes).digest(),
  equal: (a, b) => a.length === b.length && timingSafeEqual(a, b),
  stretch: (password, salt, cost, done) => {
    scrypt(password, salt, KEY_BYTES, optionsOf(cost), (error, key) => {
      if (error) throw error;
      done(key);
    });
  },
};

/** Secrets for the simulation: `stretch` computes synchronously and schedules `done` through `later`. */
export const secretsWith = (later: (call: () => void) => void): Secrets => ({
  ...realSecrets,
  stretch: (password, salt, cost, done) => {
    const key = scryptSync(password, salt, KEY_BYTES, optionsOf(cost));
    later(() => done(key));
  },
});
