/**
 * Warns before the node's certificate, or a CA certificate in its certificate chain, expires: once a day in the last
 * four weeks.
 */

import { dateText } from '../../../shared/env/date-text.js';
import type { Env } from '../../../shared/env/env.js';
import type { NodeLog } from '../../config/options.js';

export const dayMs = 86_400_000;
export const warningPeriodMs = 28 * dayMs;

export class CertificateExpiry {
  readonly #env: Pick<Env, 'clock' | 'network'>;
  readonly #log: NodeLog;
  /** When the node warned last, by the monotonic clock. */
  #warnedAtMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'network'>, log: NodeLog) {
    this.#env = env;
    this.#log = log;
  }

  /** To be called every second. */
  tick(): void {
    const { clock, network } = this.#env;
    if (!network.tls) return;
    const { expires, expiringAuthority } = network.tls;
    const remainingMs = expires - clock.wall();
    if (remainingMs > warningPeriodMs || clock.monotonic() - this.#warnedAtMs < dayMs) return;
    this.#warnedAtMs = clock.monotonic();
    const expiryText = `${remainingMs > 0 ? 'expires' : 'expired'} on ${dateText(expires)}`;
    const holder = expiringAuthority === undefined ? 'this node' : `${expiringAuthority}, a CA of this node,`;
    this.#log(
      'warn',
      `the certificate of ${holder} ${expiryText}; replace its files, which the node reads again by itself`,
      {
        event: 'certificate.expiring',
        expires: dateText(expires),
      },
    );
  }
}
