/**
 * What a client knows of its cluster: the addresses to try, and the cluster's id. All its links share this.
 *
 * The given addresses stay for good, because those that a node lists are wrong behind a port mapping. For the same
 * reason, whatever answers at a listed address proves nothing until a node of the cluster has answered there.
 */
import { type Address, formatAddress } from '../address.js';
import { causedBy, DistributedError } from './errors.js';
import type { Failure, Found } from './greeting.js';
import { isFound, type Outcome, Search, type SearchOptions } from './search.js';

export interface MembersOptions extends SearchOptions {
  readonly addresses: readonly Address[];
  /** Refuses nodes of another cluster than the first that answered. */
  readonly staysWithCluster?: boolean;
  /** Uses the given addresses, and no other members. */
  readonly isAlone?: boolean;
}

export class Members {
  readonly options: MembersOptions;
  /** In the order in which they are tried. */
  addresses: readonly Address[];
  /** The given addresses, and those at which a node of the cluster has answered. */
  readonly #trusted: Set<string>;
  #cluster: string | undefined;
  wasReached = false;
  /** Why the last search found no node; undefined if it found one. */
  failures: readonly Failure[] | undefined;

  constructor(options: MembersOptions) {
    this.options = options;
    this.addresses = options.addresses;
    this.#trusted = new Set(options.addresses.map(formatAddress));
  }

  /** `failures` as text. Before the first search has ended, it names the addresses. */
  get trouble(): string | undefined {
    if (this.failures) return this.failures.map(({ text }) => text).join('; ');
    return this.wasReached ? undefined : `${this.options.addresses.map(formatAddress).join(', ')}: no answer yet`;
  }

  /** Looks for a node among these addresses, and learns the members from it. */
  search(addresses: readonly Address[], needsLeader: boolean, done: (outcome: Outcome) => void): Search {
    const objection = (found: Found) => this.#objection(found);
    return new Search(this.options, { addresses, needsLeader, objection }, (outcome) => {
      if (isFound(outcome)) this.#learn(outcome);
      this.failures = isFound(outcome) ? undefined : outcome;
      done(outcome);
    });
  }

  others(address: Address): readonly Address[] {
    return this.addresses.filter((other) => formatAddress(other) !== formatAddress(address));
  }

  /** Rotates the addresses so that this one is last. */
  tryLast(address: Address): void {
    const next = this.addresses.findIndex((other) => formatAddress(other) === formatAddress(address)) + 1;
    this.addresses = [...this.addresses.slice(next), ...this.addresses.slice(0, next)];
  }

  /** The error for a search without a result, if searching again does not help. */
  verdict(failures: readonly Failure[]): DistributedError | undefined {
    const lasting = failures.filter(({ address, code }) => code && this.#trusted.has(formatAddress(address)));
    // One member with a wrong certificate, or whose port another program has taken, must not fail calls that another
    // member will serve when it is back.
    const isConclusive = !this.wasReached || lasting.length === failures.length;
    const failure =
      lasting.find(({ code }) => code === 'cluster-changed') ??
      lasting.find(({ code }) => isConclusive || code === 'denied');
    return failure && causedBy(failure.refusal, new DistributedError(failure.code!, failure.text));
  }

  #objection({ wire: { address }, cluster }: Found): Failure | undefined {
    if (!this.options.staysWithCluster) return undefined;
    const name = formatAddress(address);
    if (cluster === null) return { address, text: `${name}: it belongs to no cluster yet`, isUnready: true };
    if (cluster === undefined || this.#cluster === undefined || cluster === this.#cluster) return undefined;
    const text = `${name} belongs to the cluster ${cluster}, not to ${this.#cluster}, as after a restore; connect anew`;
    return { address, text, code: 'cluster-changed' };
  }

  #learn({ wire, members, cluster }: Found): void {
    this.wasReached = true;
    this.#cluster ??= cluster ?? undefined;
    this.#trusted.add(formatAddress(wire.address));
    if (this.options.isAlone) return;
    const known = new Set(this.addresses.map(formatAddress));
    this.addresses = [...this.addresses, ...members.filter((member) => !known.has(formatAddress(member)))];
  }
}
