/**
 * Request/response calls between members. Requests to a node arrive in the order in which they
 * were sent. A node gives no answer if its link is down, or breaks, if it takes longer than the request timeout, or
 * if the answer is too long for a message (the receiver would close the link).
 *
 * A request's first argument names it, and the part that answers it registers a handler (`on`). An unknown request gets
 * an empty list. All requests are listed in table.ts.
 *
 * Each direction has a link of its own. After a restart one is up before the other, so an answer may wait for its link.
 *
 * Invariant: an answer reaches only the request that caused it. Request ids start at a random number, because an answer
 * may outlive the process that asked.
 */

import type { Timer } from '../../../shared/env/env.js';
import { type RespValue, respRequest, respValue } from '../../../shared/protocol/resp-client.js';
import type { NodeId } from '../../raft/types.js';
import { MAX_PEER_REQUEST_BYTES, type PeerRequest, type PeerResponse } from '../../transport/types.js';
import type { ReplicaCore } from '../host.js';
import type { Links } from '../links.js';
import type { Roster } from '../membership/roster.js';
import type { AnswerOf, ArgsOf, Received, RequestName, RequestOf } from './table.js';

interface Dependencies extends Pick<ReplicaCore, 'env' | 'id' | 'options' | 'store' | 'raft'> {
  readonly links: Pick<Links, 'isUp' | 'send' | 'flush'>;
  readonly roster: Pick<Roster, 'peers'>;
}

/** The first and the longest pause before `askUntilAnswered` repeats its request. */
const minRepeatMs = 1_000;
const maxRepeatMs = 16_000;

interface OpenRequest {
  readonly to: number;
  readonly answered: (answer: RespValue | undefined) => void;
}

interface HeldAnswer {
  readonly to: NodeId;
  readonly id: number;
  readonly answer: RespValue;
  readonly timer: Timer;
}

/** Answers a request of another member, now or later. */
type Handler<Args, Answer> = (args: Args, from: NodeId) => Answer | Promise<Answer>;

export class Peers {
  readonly #replica: Dependencies;
  readonly #handlers = new Map<string, Handler<never, RespValue>>();
  readonly #openRequests = new Map<number, OpenRequest>();
  /** Answers that are queued until their link is up, or until the request timeout. */
  readonly #heldAnswers = new Set<HeldAnswer>();
  #lastId: number;
  #willFlush = false;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.#lastId = Math.floor(replica.env.random.float() * 2 ** 52);
  }

  /** Registers the handler for the requests with this name. */
  on<Name extends RequestName>(name: Name, handler: Handler<ArgsOf<Name>, AnswerOf<Name>>): void {
    if (this.#handlers.has(name)) throw new Error(`the request ${name} has a handler already`);
    this.#handlers.set(name, handler);
  }

  /** Sends a request to all reachable members, or to `onlyPeer`, and resolves with the answers that arrive. */
  async ask<Name extends RequestName>(args: RequestOf<Name>, onlyPeer?: number): Promise<readonly Received<Name>[]> {
    const { id, env, options, links, roster } = this.#replica;
    const peers = roster.peers.filter(
      (peer) => peer.id !== id && (onlyPeer ?? peer.id) === peer.id && links.isUp(peer.id),
    );
    const request = respRequest(args);
    if (peers.length === 0 || request.length > MAX_PEER_REQUEST_BYTES) return [];
    const firstRequestId = this.#lastId + 1;
    const answers = peers.map(
      (peer) =>
        new Promise<RespValue | undefined>((answered) => {
          this.#openRequests.set(++this.#lastId, { to: peer.id, answered });
          this.#send('peerRequest', peer.id, this.#lastId, request);
        }),
    );
    const lastRequestId = this.#lastId;
    const timer = env.timers.after(options.requestTimeoutMs, () => {
      for (let timedOutId = firstRequestId; timedOutId <= lastRequestId; timedOutId++)
        this.#close(timedOutId, undefined);
    });
    const found = await Promise.all(answers);
    timer.cancel();
    return found.filter((answer) => answer !== undefined) as Received<Name>[];
  }

  /** Asks one member. Resolves with undefined if it does not answer. */
  async askOne<Name extends RequestName>(id: NodeId, args: RequestOf<Name>): Promise<Received<Name> | undefined> {
    return (await this.ask(args, id))[0];
  }

  /**
   * Sends a request to one member without a timeout. Resolves with undefined if the link is down. The request must be
   * idempotent: it is resent, because a full queue, a member that is not ready, or a broken return link drops it
   * silently.
   */
  async askUntilAnswered<Name extends RequestName>(
    peer: NodeId,
    args: RequestOf<Name>,
  ): Promise<Received<Name> | undefined> {
    const { env, links } = this.#replica;
    const id = ++this.#lastId;
    const request = respRequest(args);
    const answer = new Promise<RespValue | undefined>((answered) => this.#openRequests.set(id, { to: peer, answered }));
    let timer: Timer | undefined;
    const attempt = (pauseMs: number): void => {
      if (links.isUp(peer)) {
        this.#send('peerRequest', peer, id, request);
        timer = env.timers.after(pauseMs, () => attempt(Math.min(2 * pauseMs, maxRepeatMs)));
      } else this.#close(id, undefined);
    };
    attempt(minRepeatMs);
    return answer.finally(() => timer?.cancel()) as Promise<Received<Name> | undefined>;
  }

  #close(id: number, answer: RespValue | undefined): void {
    const openRequest = this.#openRequests.get(id);
    this.#openRequests.delete(id);
    openRequest?.answered(answer);
  }

  #send(type: 'peerRequest' | 'peerResponse', to: number, id: number, text: string): void {
    const { env, links, store, raft, id: from } = this.#replica;
    const bytes = Buffer.from(text, 'latin1');
    links.send({ type, from, to, term: raft?.term ?? 0, id, crc: store.crc32c(bytes) >>> 0, bytes });
    if (this.#willFlush) return;
    // Defer the flush, so that all messages of one event loop iteration go out in one write.
    this.#willFlush = true;
    env.timers.defer(() => {
      this.#willFlush = false;
      links.flush();
    });
  }

  receive({ type, from, id, bytes }: PeerRequest | PeerResponse): void {
    const found = respValue(Buffer.from(bytes).toString('latin1'));
    if (!found) return;
    if (type === 'peerRequest') {
      const args = found.value as readonly string[];
      const handler = this.#handlers.get(args[0]!);
      // Members are trusted to send the arguments that the table lists.
      const answer = handler ? handler(args.slice(1) as never, from) : [];
      if (answer instanceof Promise) void answer.then((resolvedAnswer) => this.#reply(from, id, resolvedAnswer));
      else this.#reply(from, id, answer);
      return;
    }
    if (this.#openRequests.get(id)?.to === from) this.#close(id, found.value ?? undefined);
  }

  #reply(to: NodeId, id: number, answer: RespValue): void {
    const { env, links, options } = this.#replica;
    if (!links.isUp(to)) {
      const timer = env.timers.after(options.requestTimeoutMs, () => this.#heldAnswers.delete(heldAnswer));
      const heldAnswer: HeldAnswer = { to, id, answer, timer };
      this.#heldAnswers.add(heldAnswer);
      return;
    }
    const text = encodeAnswer(answer);
    this.#send('peerResponse', to, id, text.length > MAX_PEER_REQUEST_BYTES ? noAnswer : text);
  }

  /** Sends the held answers to a member whose link has come up. */
  onLinkUp(peer: NodeId): void {
    for (const heldAnswer of [...this.#heldAnswers]) {
      if (heldAnswer.to !== peer) continue;
      this.#heldAnswers.delete(heldAnswer);
      heldAnswer.timer.cancel();
      this.#reply(peer, heldAnswer.id, heldAnswer.answer);
    }
  }

  /** Ends the open requests to a member whose link is down. */
  onLinkDown(peer: number): void {
    for (const [id, { to }] of this.#openRequests) if (to === peer) this.#close(id, undefined);
  }
}

const noAnswer = '$-1\r\n';

function encodeAnswer(value: RespValue): string {
  if (typeof value === 'number') return `:${value}\r\n`;
  if (typeof value === 'string') return `$${value.length}\r\n${value}\r\n`;
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encodeAnswer).join('')}`;
  return noAnswer;
}
