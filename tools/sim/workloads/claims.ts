/**
 * Part of the workload `coordination`: Redis clients without retry sessions, which resend ACQUIRE, LEASE, RENEW and
 * RELEASE to any node, and sometimes stall beyond their TTL.
 *
 * A claim is *alive* from its reply until its release is sent, or until most of its TTL has passed since its request.
 * Checks that a semaphore is granted only behind fewer living claims than it has permits, which covers both exclusion
 * and order; that only one `LEASE … NX` is alive at a time; and that a living claim is never reported as lost.
 */
import type { SimClient } from '../../../src/testing/sim/client.js';
import { Violation } from '../check/violation.js';
import { countReply, refusal, startWorker, type WorkloadContext } from './worker.js';

type Kind = 'locks' | 'leases';

const names = { locks: 'claimed/semaphore', leases: 'claimed/lease' };
const permits = 2;
const ttlMs = 900;

interface Claim {
  readonly kind: Kind;
  readonly id: string;
  phase: 'asking' | 'holding' | 'releasing' | 'ended';
  /** 0 for a lease. */
  token: number;
  aliveUntilMs: number;
}

export class Claims {
  readonly #context: WorkloadContext;
  readonly #hasGoodClocks: boolean;
  readonly #onGrant: (kind: Kind) => void;
  readonly #claims = new Set<Claim>();
  #lastId = 0;

  constructor(context: WorkloadContext, hasGoodClocks: boolean, onGrant: (kind: Kind) => void) {
    this.#context = context;
    this.#hasGoodClocks = hasGoodClocks;
    this.#onGrant = onGrant;
  }

  start(): void {
    const { random, stage } = this.#context;
    for (const kind of ['locks', 'locks', 'locks', 'locks', 'locks', 'leases', 'leases'] as const) {
      let claim: Claim | undefined;
      const burst = (client: SimClient, done: () => void): void => {
        if (!claim || claim.phase === 'ended') claim = this.#newClaim(kind);
        const pauseMs = random.chance(0.03) ? 1.5 * ttlMs : 20;
        this.#step(client, claim, () => stage.cluster.clients.timers.after(pauseMs, done));
      };
      startWorker(this.#context, burst, 'resp');
    }
  }

  #newClaim(kind: Kind): Claim {
    const claim: Claim = {
      kind,
      id: `${++this.#lastId}`.padStart(24, 'c'),
      phase: 'asking',
      token: 0,
      aliveUntilMs: 0,
    };
    this.#claims.add(claim);
    return claim;
  }

  #step(client: SimClient, claim: Claim, done: () => void): void {
    const { random, stage, counts } = this.#context;
    if (random.chance(claim.phase === 'holding' ? 0.4 : 0.05)) claim.phase = 'releasing';
    const sentMs = stage.cluster.now;
    client.send(commandOf(claim, random.pick([0, 300, 300])), (reply) => {
      const outcome = countReply(counts, reply);
      if (outcome === 'refused' && !refusal.test(reply!)) throw new Violation('replies', `${claim.kind}: ${reply}`);
      if (outcome === 'acknowledged') this.#onReply(claim, reply!, sentMs);
      done();
    });
  }

  #onReply(claim: Claim, reply: string, sentMs: number): void {
    if (claim.phase === 'releasing') {
      claim.phase = 'ended';
      this.#claims.delete(claim);
      return;
    }
    const number = Number(/\(integer\) (\d+)/.exec(reply)?.[1] ?? 0);
    const isLost = claim.phase === 'holding' ? number === 0 : number !== claim.token;
    if (isLost && this.#isAlive(claim))
      throw new Violation(claim.kind, `${claim.id} was lost within its TTL: ${reply}`);
    if (claim.phase === 'holding' && isLost) claim.phase = 'releasing';
    if (claim.phase === 'releasing' || reply === '(nil)') return;
    claim.aliveUntilMs = sentMs + 0.9 * ttlMs;
    if (claim.phase === 'holding') return;
    claim.token = number;
    if (!reply.startsWith('(integer)')) this.#grant(claim);
  }

  #grant(claim: Claim): void {
    const { kind, token } = claim;
    claim.phase = 'holding';
    this.#onGrant(kind);
    if (!this.#isAlive(claim)) return;
    const ahead = [...this.#claims].filter(
      (other) => other !== claim && other.kind === kind && other.token <= token && this.#isAlive(other),
    );
    if (ahead.length >= (kind === 'locks' ? permits : 1))
      throw new Violation(kind, `${claim.id} (token ${token}) was granted behind ${ahead.map(({ id }) => id)}`);
  }

  #isAlive({ phase, aliveUntilMs }: Claim): boolean {
    return this.#hasGoodClocks && phase !== 'releasing' && this.#context.stage.cluster.now < aliveUntilMs;
  }
}

function commandOf({ kind, id, phase }: Claim, waitMs: number): string {
  const name = names[kind];
  if (phase === 'releasing') return `RELEASE ${id} ${name}`;
  if (phase === 'holding') return `RENEW ${id} ${ttlMs} ${name}`;
  if (kind === 'leases') return `LEASE ${name} up ${id} ${ttlMs} NX`;
  return `ACQUIRE ${name} ${id} ${ttlMs} PERMITS ${permits} WAIT ${waitMs} WITHTOKEN`;
}
