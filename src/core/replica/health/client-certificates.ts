/**
 * Warns before the certificate of a client expires. Only a new connection checks it, so without a warning a client
 * that stays connected would fail at its next reconnect, typically during a failover.
 */

import { dateText } from '../../../shared/env/date-text.js';
import type { Clock, Socket } from '../../../shared/env/env.js';
import { NODE_PREFIX } from '../../../shared/protocol/certificate-names.js';
import type { NodeLog } from '../../config/options.js';
import { dayMs, warningPeriodMs } from './certificate-expiry.js';

const scanEveryMs = 3_600_000;
/** The maximum number of expiring certificates to track. Any beyond that get no warning. */
const maxCertificates = 1_000;

type Peer = Pick<Socket, 'remote' | 'encryption'>;

export class ClientCertificates {
  readonly #clock: Clock;
  readonly #log: NodeLog;
  /** The expiring certificates that were in use during the last day. Times are of the monotonic clock. */
  readonly #expiringCertificates = new Map<string, { readonly warnedMs: number; readonly seenMs: number }>();
  #scannedAtMs: number;

  constructor(clock: Clock, log: NodeLog) {
    this.#clock = clock;
    this.#log = log;
    this.#scannedAtMs = clock.monotonic();
  }

  get expiring(): number {
    return this.#expiringCertificates.size;
  }

  /** Warns, at most daily, if a client's certificate expires soon. Skips node certificates, which their nodes check. */
  check({ remote, encryption }: Peer): void {
    if (!encryption?.certificate) return;
    const { holder, uris, begins, expires } = encryption.certificate;
    const leftMs = expires - this.#clock.wall();
    // Warn only in the last quarter of the validity period, because renewal usually happens when a third is left.
    if (leftMs > Math.min(warningPeriodMs, (expires - begins) / 4) || uris.some((uri) => uri.startsWith(NODE_PREFIX)))
      return;
    const [certificateKey, seenMs] = [`${expires} ${holder}`, this.#clock.monotonic()];
    const trackedCertificate = this.#expiringCertificates.get(certificateKey);
    if (!trackedCertificate && this.#expiringCertificates.size >= maxCertificates) return;
    const wasWarnedRecently = trackedCertificate !== undefined && seenMs - trackedCertificate.warnedMs < dayMs;
    this.#expiringCertificates.set(certificateKey, {
      warnedMs: wasWarnedRecently ? trackedCertificate.warnedMs : seenMs,
      seenMs,
    });
    if (wasWarnedRecently) return;
    const expiryText = `${leftMs > 0 ? 'expires' : 'expired'} on ${dateText(expires)}`;
    const remedy = 'give the client a new one, or it cannot connect afterwards';
    this.#log('warn', `the certificate ${JSON.stringify(holder)} of the client at ${remote} ${expiryText}; ${remedy}`, {
      event: 'certificate.client-expiring',
      holder,
      remote,
      expires: dateText(expires),
    });
  }

  /** To be called every second. Checks the open connections once an hour. */
  tick(connections: Iterable<{ readonly socket: Peer }>): void {
    const now = this.#clock.monotonic();
    if (now - this.#scannedAtMs < scanEveryMs) return;
    this.#scannedAtMs = now;
    for (const [certificateKey, { seenMs }] of this.#expiringCertificates)
      if (now - seenMs > dayMs) this.#expiringCertificates.delete(certificateKey);
    for (const { socket } of connections) this.check(socket);
  }
}
