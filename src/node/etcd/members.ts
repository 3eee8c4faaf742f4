/** The members with the URLs of their etcd ports, and the status of this one. */

import { Kind, takesPart } from '../../core/replica/membership/members.js';
import { formatAddress, parseAddress } from '../../shared/protocol/address.js';
import type { Backend } from './backend.js';

/** Kubernetes trusts requests for the progress of a watch only from 3.5.13 on. */
export const etcdVersion = '3.5.21';
/** How long a list waits for a member whose URL is not known yet. */
const urlTimeoutMs = 250;

export class Members {
  readonly #backend: Backend;
  /** The last URL of each member, which stays in the list while the member is down. */
  readonly #urls = new Map<number, string | undefined>();
  #linkChanges = -1;

  constructor(backend: Backend) {
    this.#backend = backend;
    backend.node.replica.peers.on('etcd', () => this.#ownUrl);
  }

  get #scheme(): string {
    return this.#backend.node.env.network.tls?.dials ? 'https' : 'http';
  }

  get #ownUrl(): string {
    const { address, options } = this.#backend.node.replica;
    return (
      options.etcdUrl ?? `${this.#scheme}://${formatAddress({ ...parseAddress(address), port: options.etcdPort! })}`
    );
  }

  async #ask(id: number): Promise<void> {
    const answer = await this.#backend.node.replica.peers.askOne(id, ['etcd', 'url']);
    if (answer !== undefined) this.#urls.set(id, typeof answer === 'string' ? answer : undefined);
  }

  /** To be called every second. A member changes its URL only by a restart, which changes its link. */
  tick(): void {
    const { links, roster } = this.#backend.node.replica;
    for (const { id } of roster.peers)
      if (links.changes !== this.#linkChanges || this.#urls.get(id) === undefined) void this.#ask(id);
    this.#linkChanges = links.changes;
  }

  /** Clients ask before their login, so the list has the addresses of the other ports only with `showsPeers`. */
  async list(showsPeers: boolean): Promise<object> {
    const { replica, env, executor } = this.#backend.node;
    if (replica.roster.applied.length === 0) await executor.reading.behindBarrier(() => {}, false);
    const members = replica.roster.applied.filter(takesPart);
    const unknown = members.filter(({ id }) => id !== replica.id && this.#urls.get(id) === undefined);
    await new Promise<unknown>((resolve) => {
      const timer = env.timers.after(urlTimeoutMs, () => resolve(undefined));
      void Promise.all(unknown.map(({ id }) => this.#ask(id))).then(() => resolve(timer.cancel()));
    });
    this.#urls.set(replica.id, this.#ownUrl);
    return {
      header: this.#backend.header(),
      members: members.map(({ id, address, kind }) => ({
        ID: id,
        name: `node-${id}`,
        peerURLs: showsPeers ? [`${this.#scheme}://${address}`] : [],
        clientURLs: [this.#urls.get(id) ?? []].flat(),
        isLearner: kind === Kind.learner,
      })),
    };
  }

  status(): object {
    const { store, raft, roster, id } = this.#backend.node.replica;
    const { logicalBytes, applied } = store.stats();
    return {
      header: this.#backend.header(),
      version: etcdVersion,
      dbSize: logicalBytes,
      dbSizeInUse: logicalBytes,
      leader: raft?.leader,
      raftIndex: raft?.commit,
      raftTerm: raft?.term,
      raftAppliedIndex: applied,
      errors: [
        ...(raft?.leader ? [] : ['etcdserver: no leader']),
        ...this.#backend.alarms.list.map(({ memberID, alarm }) => `memberID:${memberID} alarm:${alarm} `),
      ],
      isLearner: roster.applied.some((member) => member.id === id && member.kind === Kind.learner),
    };
  }
}
