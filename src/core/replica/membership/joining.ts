/**
 * A node with an empty directory asks a cluster to admit it: with `--join`, or to replace a directory that was lost.
 *
 * It asks one address after another, follows the replies to the leader, and repeats this until it has an answer. The
 * request is idempotent: the leader compares the members with what the node asks for, and does only what is missing.
 * Once a committed entry has made the node a learner, the leader answers with the cluster's bootstrap record, and the
 * node's directory belongs to the cluster.
 *
 * A node that replaces a lost directory may join only the cluster that lost it, or one that was restored or recovered
 * from that. A different cluster may have started since at the address of a former member, and would admit the node. So
 * the node first asks each address for its cluster and members.
 */

import { toHex } from '../../../shared/base/bytes.js';
import { type ClusterStatus, type Fields, type JoinAnswer, readJoinAnswer } from '../../../shared/protocol/cluster.js';
import type { NodeErrorCode, PeerAddress } from '../../config/options.js';
import type { BootstrapRecord } from '../../log/types.js';
import type { BaseHost } from '../host.js';
import { type Answer, askNode, askStatus, noClusterText } from './ask.js';
import { isSuccessorOf } from './lineage.js';

/** The pause before trying all addresses again, when none has admitted this node. */
const retryPauseMs = 300;
/** How long a leader may take to answer: it may have to finish another change first. */
const joinTimeoutMs = 15_000;
/** The timeout for the status request that asks a node for its cluster id. */
const statusTimeoutMs = 5_000;
/** Maximum number of redirects to a leader that this node follows in one pass over the addresses. */
const maxRedirects = 3;
const maxAddresses = 32;
/** Nodes that start together may lack a cluster for a moment, so the advice on creating one comes only after this. */
const adviseAfterMs = 3_000;

interface JoinOptions {
  readonly addresses: readonly string[];
  /** The only cluster that this node may join, 32 hexadecimal digits; undefined: any. */
  readonly cluster: string | undefined;
  /** The node gives up when no node has answered for this long; undefined: never. */
  readonly giveUpMs: number | undefined;
  /** Called when the cluster has admitted this node, with its current members. */
  joined(bootstrap: BootstrapRecord, members: readonly PeerAddress[]): void;
  /** Called when the cluster refuses this node permanently (`no-place`), or no node answers (`other`). */
  refused(reason: string, code: NodeErrorCode): void;
}

export class Joining {
  readonly #host: BaseHost;
  readonly #joinOptions: JoinOptions;
  readonly #addresses: string[];
  readonly #startedAt: number;
  /** The addresses still to ask in this pass over the list, and the number of redirects followed in this pass. */
  #remainingAddresses: string[];
  #redirects = 0;
  /** At least one node has answered, even if with an error. */
  #hasAnyAnswer = false;
  /** At least one node that belongs to a cluster has answered. */
  #hasFoundCluster = false;
  #lastReason = '';
  readonly #loggedWarnings = new Set<string>();
  #cancel: () => void = () => {};

  /** Begins to ask the addresses, in turn. */
  constructor(host: BaseHost, joinOptions: JoinOptions) {
    this.#host = host;
    this.#joinOptions = joinOptions;
    const { env, options, address } = host;
    this.#addresses = [...new Set(joinOptions.addresses)].filter((other) => other !== address);
    this.#remainingAddresses = [...this.#addresses];
    this.#startedAt = env.clock.monotonic();
    const addressList = this.#addresses.join(', ');
    options.log('info', `asks ${addressList} to join the cluster as node ${options.id} at ${address}`, {
      event: 'join.asking',
      address,
    });
    this.#askNext();
  }

  /** Adds the address of another node to ask. */
  addAddress(address: string): void {
    if (this.#addresses.includes(address) || address === this.#host.address || this.#addresses.length >= maxAddresses)
      return;
    this.#addresses.push(address);
    this.#remainingAddresses.push(address);
  }

  /** Logs a hint if a cluster that lists this node dials it from `address`, while no `--join` address answers. */
  onDialledBy(address: string): void {
    if (this.#lastReason === '' || this.#hasAnyAnswer) return;
    const hint = 'to take its place there, start it with that address in --join';
    this.#warnOnce(
      `no node in --join answers, but the node at ${address} knows node ${this.#host.options.id}: ${hint}`,
    );
  }

  stop(): void {
    this.#cancel();
  }

  #askNext(): void {
    const address = this.#remainingAddresses.shift();
    if (address === undefined) this.#pause();
    else this.#ask(address);
  }

  #pause(): void {
    const { env } = this.#host;
    const { giveUpMs, refused } = this.#joinOptions;
    const waitedMs = env.clock.monotonic() - this.#startedAt;
    if (giveUpMs !== undefined && waitedMs >= giveUpMs && !this.#hasAnyAnswer) {
      refused(this.#lastReason, 'other');
      return;
    }
    if (waitedMs >= adviseAfterMs) this.#adviseOnNewCluster();
    const timer = env.timers.after(retryPauseMs, () => {
      this.#remainingAddresses = [...this.#addresses];
      this.#redirects = 0;
      this.#askNext();
    });
    this.#cancel = () => timer.cancel();
  }

  /** Nodes that only ask each other to join would wait forever, because none of them bootstraps a cluster. */
  #adviseOnNewCluster(): void {
    if (!this.#hasAnyAnswer || this.#hasFoundCluster || this.#joinOptions.cluster !== undefined) return;
    const remedy = 'for a new cluster, start all nodes with the same --peers, and none with --join';
    this.#warnOnce(`no node that answers belongs to a cluster, and joining does not create one; ${remedy}`);
  }

  #ask(address: string): void {
    const { env } = this.#host;
    const { cluster } = this.#joinOptions;
    if (cluster === undefined) {
      this.#askToJoin(address);
      return;
    }
    this.#cancel = askStatus(env, address, statusTimeoutMs, (status, failure) => {
      const peerCluster = status?.cluster;
      if (
        peerCluster === cluster ||
        (peerCluster && isSuccessorOf(peerCluster, cluster)) ||
        (status && this.#isListed(status))
      ) {
        this.#askToJoin(address);
        return;
      }
      const other = peerCluster ? `another cluster, ${peerCluster}` : 'no cluster yet';
      const mismatchText = `the node there belongs to ${other}, and this one to ${cluster}; to join another, pass --join`;
      this.#warnOnce(status ? `${address}: ${mismatchText}` : failure);
      this.#askNext();
    });
  }

  /**
   * Whether the cluster lists this node. It may then be joined even if the `claim` note names another cluster, which
   * may be long gone.
   */
  #isListed({ members }: ClusterStatus): boolean {
    const { options, address } = this.#host;
    return members.some(
      (member) => member.id === options.id && member.address === address && member.kind !== 'removed',
    );
  }

  #askToJoin(address: string): void {
    const { env, options, address: ownAddress, log } = this.#host;
    const request = {
      request: 'join',
      id: options.id,
      address: ownAddress,
      identity: toHex(log.dataDir.identity),
    } as const;
    this.#cancel = askNode(env, address, request, joinTimeoutMs, (answer) => this.#onAnswer(answer));
  }

  #onAnswer(answer: Answer): void {
    if (answer.kind === 'unreachable') {
      this.#warnOnce(answer.reason);
      this.#askNext();
      return;
    }
    this.#hasAnyAnswer = true;
    if (answer.kind === 'answer') {
      this.#accept(answer.fields);
      return;
    }
    const { error, leader, again } = answer.error;
    this.#hasFoundCluster ||= !error.endsWith(noClusterText);
    if (leader !== null && this.#redirects++ < maxRedirects) this.#ask(leader);
    else if (leader !== null || again) {
      this.#warnOnce(error);
      this.#askNext();
    } else {
      const { options, address } = this.#host;
      this.#joinOptions.refused(`node ${options.id} at ${address} was not let into the cluster: ${error}`, 'no-place');
    }
  }

  /** Logs why the node cannot join yet, once per distinct reason. */
  #warnOnce(text: string): void {
    if (!this.#loggedWarnings.has(text))
      this.#host.options.log('warn', `cannot join yet: ${text}`, { event: 'join.delayed' });
    this.#loggedWarnings.add(text);
    this.#lastReason = text;
  }

  #accept(fields: Fields): void {
    let answer: JoinAnswer;
    try {
      answer = readJoinAnswer(fields);
    } catch (error) {
      this.#warnOnce(`the answer is malformed: ${(error as Error).message}`);
      this.#askNext();
      return;
    }
    const fromHex = (hex: string) => Uint8Array.from(Buffer.from(hex, 'hex'));
    const members = answer.founding.map(({ id, address, identity }) => ({ id, address, identity: fromHex(identity) }));
    this.#joinOptions.joined({ clusterId: fromHex(answer.cluster), members }, answer.members);
  }
}
