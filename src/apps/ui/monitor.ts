/**
 * Follows the cluster: its members, their metrics and its elections. It also chooses the node for all other requests.
 *
 * Invariant: a tick waits for no node. It publishes what the probes know and asks them again, so a frozen node delays
 * nothing but its own data.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress, parseAddress } from '../../client/address.js';
import type { NodeStatus } from '../../node/server/clients/status.js';
import { memberWarnings } from '../../shared/base/member-warnings.js';
import { shortagesOf } from '../../shared/protocol/shortage.js';
import type { Cluster, Election, Member, NodeSample, ProcessState, Sample, ServerEvent } from './api.js';
import type { Link } from './link.js';
import { Probe } from './probe.js';
import { UiError } from './problem.js';

const tickMs = 250;
const ticksPerSample = 4;
const maxSamples = 300;
const maxElections = 50;

type ResponsiveProbe = Probe & { readonly status: NodeStatus };

export class Monitor {
  cluster: Cluster = { members: [], leader: null };
  readonly samples: Sample[] = [];
  readonly elections: Election[] = [];
  readonly #seeds: readonly string[];
  readonly #emit: (event: ServerEvent) => void;
  readonly #processOf: (id: number) => ProcessState | undefined;
  /**
   * Probes of the seeds (configured addresses) and members, by address. A member may be reachable only at a seed's
   * address.
   */
  readonly #probes = new Map<string, Probe>();
  #chosenProbe: Probe | undefined;
  #members: NodeStatus['members'] = [];
  #clusterId: string | null = null;
  #timer: NodeJS.Timeout | undefined;
  #ticks = 0;

  constructor(
    seeds: readonly Address[],
    emit: (event: ServerEvent) => void,
    processOf: (id: number) => ProcessState | undefined,
  ) {
    this.#seeds = seeds.map(formatAddress);
    this.#emit = emit;
    this.#processOf = processOf;
    for (const seed of seeds) this.#probes.set(formatAddress(seed), new Probe(seed));
  }

  /** Starts polling. Resolves with the first cluster state, after at most a second. */
  async start(): Promise<void> {
    await Promise.race([this.#poll(), sleep(1_000, undefined, { ref: false })]);
    this.#tick();
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  close(): void {
    clearInterval(this.#timer);
    for (const probe of this.#probes.values()) probe.close();
  }

  /** The link to the leader, or else to any member that answers. Throws UiError if there is none. */
  link(): Link {
    this.#choose();
    if (!this.#chosenProbe) throw this.#noNodeError();
    return this.#chosenProbe.data;
  }

  /** The links to the members that answer, by id. Throws UiError if there is none. */
  links(): Map<number, Link> {
    const answering = this.#responsiveProbes();
    if (answering.length === 0) throw this.#noNodeError();
    return new Map(answering.map(({ status, data }) => [status.id, data]));
  }

  /** Picks the node for requests. An unresponsive one may only be busy, so it stays chosen if no other answers. */
  #choose(): void {
    const answering = this.#responsiveProbes();
    this.#chosenProbe =
      leaderOf(answering) ?? answering[0] ?? (this.#chosenProbe?.isUnresponsive ? this.#chosenProbe : undefined);
  }

  #poll(): Promise<unknown> {
    return Promise.all([...this.#probes.values()].map((probe) => probe.poll()));
  }

  #tick(): void {
    this.#learnMembers();
    this.#choose();
    const cluster = this.#clusterState();
    if (JSON.stringify(cluster) !== JSON.stringify(this.cluster)) this.#emit({ type: 'cluster', cluster });
    this.cluster = cluster;
    this.#recordLeader();
    void this.#poll();
    const phase = this.#ticks++ % ticksPerSample;
    if (phase === 0) for (const probe of this.#probes.values()) void probe.measure();
    if (phase === ticksPerSample - 1) this.#sample();
  }

  /** Returns the probes whose nodes answer. If the seeds span clusters, sticks to one cluster while it answers. */
  #responsiveProbes(): ResponsiveProbe[] {
    const all = [...this.#probes.values()].filter((probe): probe is ResponsiveProbe => probe.status !== undefined);
    const ids = all.map(({ status }) => status.cluster).filter((id) => id);
    if (!ids.includes(this.#clusterId)) this.#clusterId = ids[0] ?? this.#clusterId;
    return all.filter(({ status }) => !status.cluster || status.cluster === this.#clusterId);
  }

  #learnMembers(): void {
    const [mostAdvancedProbe] = this.#responsiveProbes().sort((a, b) => b.status.applied - a.status.applied);
    if (!mostAdvancedProbe) return;
    this.#members = mostAdvancedProbe.status.members;
    const wantedAddresses = new Set([...this.#seeds, ...this.#members.map(({ address }) => address)]);
    for (const address of wantedAddresses)
      if (!this.#probes.has(address)) this.#probes.set(address, new Probe(parseAddress(address)));
    for (const [address, probe] of this.#probes) {
      if (wantedAddresses.has(address)) continue;
      probe.close();
      this.#probes.delete(address);
    }
  }

  #clusterState(): Cluster {
    const answering = this.#responsiveProbes();
    const highestApplied = Math.max(...answering.map(({ status }) => status.applied));
    const members = this.#members.map(({ id, address, voter }): Member => {
      const member = { id, address, voter, process: this.#processOf(id) };
      const memberProbe = answering.find(({ status }) => status.id === id);
      const probe = this.#probes.get(address)!;
      if (!memberProbe)
        return { ...member, problem: probe.status ? 'Another node has this address.' : probe.error.message };
      const { role, term, leader, applied, keys, stateHash } = memberProbe.status;
      const release = memberProbe.status.release;
      return {
        ...member,
        status: { role, term, leader, applied, lag: highestApplied - applied, keys, stateHash, release },
      };
    });
    const leader = leaderOf(answering)?.status.id ?? null;
    if (answering.length === 0) return { members, leader, problem: this.#noNodeError().message };
    const memoryLimit = answering.find(({ status }) => status.applied === highestApplied)!.status.memory.limit;
    // Take the maximum, because each node counts evictions only since it started.
    const evictions = Math.max(...answering.map(({ status }) => status.evictions ?? 0)) || undefined;
    const statuses = members.flatMap(({ id }) => answering.find(({ status }) => status.id === id)?.status ?? []);
    const archiveAges = answering.flatMap(({ status }) => status.archiveAgeMs ?? []);
    return {
      members,
      leader,
      memoryLimit,
      evictions,
      shortages: shortagesOf(statuses),
      memberWarnings: memberWarnings(statuses),
      archiveAgeMs: archiveAges.length > 0 ? Math.round(Math.min(...archiveAges) / 1_000) * 1_000 : undefined,
      problem: leader === null ? whyNoLeader(members) : undefined,
    };
  }

  #noNodeError(): UiError {
    const errors = [...this.#probes.values()].map(({ error }) => error);
    const text = `No node answers at ${[...this.#probes.keys()].join(', ')}. ${errors[0]!.message}`;
    return errors.find(({ code }) => code === 'denied') ?? new UiError('unreachable', text);
  }

  #recordLeader(): void {
    const leader = leaderOf(this.#responsiveProbes());
    if (!leader) return;
    // Fail the commands that wait for an unresponsive node, since another node can serve them.
    for (const probe of this.#probes.values()) if (!probe.status) probe.data.close();
    const { id, term } = leader.status;
    const lastElection = this.elections.at(-1);
    if (lastElection && term <= lastElection.term) return;
    const election = { time: Date.now(), term, leader: id, previous: lastElection?.leader ?? null };
    if (this.elections.push(election) > maxElections) this.elections.shift();
    this.#emit({ type: 'election', election });
  }

  #sample(): void {
    const answering = this.#responsiveProbes();
    const nodes: Record<number, NodeSample> = {};
    for (const probe of answering) {
      const nodeSample = probe.takeSample();
      if (nodeSample) nodes[probe.status.id] = nodeSample;
    }
    const sample = { time: Date.now(), nodes };
    if (this.samples.push(sample) > maxSamples) this.samples.shift();
    const problem = Object.keys(nodes).length === 0 ? answering[0]?.metricsProblem : undefined;
    this.#emit({ type: 'sample', sample, problem });
  }
}

/** Finds the leader of the highest term. A partitioned or frozen leader still claims to lead an older term. */
function leaderOf(answering: readonly ResponsiveProbe[]): ResponsiveProbe | undefined {
  const term = Math.max(...answering.map(({ status }) => status.term));
  return answering.find(({ status }) => status.role === 'leader' && status.term === term);
}

function whyNoLeader(members: readonly Member[]): string {
  const voters = members.filter(({ voter }) => voter);
  const majority = Math.floor(voters.length / 2) + 1;
  const answering = voters.filter(({ status }) => status).length;
  return answering < majority
    ? `No leader answers: ${answering} of ${voters.length} members can be reached, and a majority is ${majority}.`
    : 'No leader answers at present. If it is gone, the members elect another.';
}
