/**
 * The administrator of this machine: any program that can read a file in the node's data directory. So commands on the
 * machine itself need no login, a new cluster gets its first users, and a lost password can be replaced.
 *
 * The file holds a secret that changes at each start and is never sent. A command proves that it knows the secret
 * (`proofOf`), and the node takes each proof once, for a short time, and only from an address of this machine.
 */

import type { NodeOptions } from '../../../core/config/options.js';
import { writeAtomically } from '../../../core/log/files.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Env } from '../../../shared/env/env.js';
import { ADMIN_FILE, type AdminFile, adminProof } from '../../../shared/protocol/local-admin.js';

interface Dependencies {
  readonly env: Env;
  readonly listens: string;
  readonly options: NodeOptions;
}

/** The maximum age of a proof. There is no clock skew, because the client runs on the same machine. */
const proofValidMs = 30_000;
const SECRET_BYTES = 32;

export class LocalAdmin {
  readonly #node: Dependencies;
  readonly #secret: Uint8Array;
  /** The nonces of accepted proofs, with their times, to prevent replays. */
  readonly #usedNonces = new Map<string, number>();
  /** The content of the file; undefined if it was not written. */
  #writtenText: string | undefined;
  /** The wall-clock time at which this process first wrote the file. */
  #firstWrittenAt: number | undefined;

  constructor(node: Dependencies) {
    this.#node = node;
    this.#secret = Uint8Array.from(node.env.random.bytes(SECRET_BYTES));
  }

  /** Writes the admin file with the secret. On a full disk the node runs without that file. */
  begin(): void {
    const [{ env, options }, text] = [this.#node, this.#fileText()];
    const failure = catchDiskError(() => writeAtomically(env.disk, options.dataDir, ADMIN_FILE, Buffer.from(text)));
    this.#writtenText = failure ? undefined : text;
    if (!failure) this.#firstWrittenAt ??= env.clock.wall();
  }

  #fileText(): string {
    const { tls } = this.#node.env.network;
    const file: AdminFile = {
      address: this.#node.listens,
      secret: Buffer.from(this.#secret).toString('hex'),
      fingerprint: tls?.fingerprint ?? null,
      ca: tls?.dials ? tls.nodeCa : undefined,
    };
    return `${JSON.stringify(file)}\n`;
  }

  /** Called every second. Rewrites the file after a certificate rotation, because local commands check it. */
  tick(): void {
    if (this.#writtenText !== this.#fileText()) this.begin();
  }

  /** Deletes the file when the node stops. */
  end(): void {
    const { env, options } = this.#node;
    catchDiskError(() => env.disk.unlink(`${options.dataDir}/${ADMIN_FILE}`));
  }

  /**
   * Whether a proof was made before this process wrote its secret to the file. A killed node leaves its file behind,
   * and its successor accepts connections before it replaces the file, so the client is not at fault.
   */
  predatesSecret(proof: string): boolean {
    const time = /^(\d+)\./.exec(proof)?.[1];
    return time !== undefined && Number(time) <= (this.#firstWrittenAt ?? Number.POSITIVE_INFINITY);
  }

  /** Verifies a proof, and marks it as used. `address` is the client's host. */
  verifyProof(proof: string, address: string): boolean {
    const { clock, secrets, network } = this.#node.env;
    const now = clock.wall();
    const [time = '', nonce = ''] = proof.split('.');
    const isFresh = Math.abs(now - Number(time)) <= proofValidMs && !this.#usedNonces.has(nonce);
    const expectedProof = adminProof((text) => secrets.sign(this.#secret, Buffer.from(text)), time, nonce);
    if (!isFresh || !secrets.equal(Buffer.from(expectedProof), Buffer.from(proof))) return false;
    if (!network.isOwnAddress(address)) return false;
    for (const [usedNonce, usedAtMs] of this.#usedNonces)
      if (now - usedAtMs > 2 * proofValidMs) this.#usedNonces.delete(usedNonce);
    this.#usedNonces.set(nonce, now);
    return true;
  }
}
