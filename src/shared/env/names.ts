/**
 * Resolves host names for connections that must not wait for a slow name server.
 *
 * Only the system's own look-up (getaddrinfo) considers everything that matters: the hosts file, search domains and
 * name servers. But it occupies a thread of libuv's pool until it has an answer, for many seconds if a name server does
 * not respond, and the node's disk writes need the same pool. Therefore
 *
 * - the system resolves one name at a time, and so occupies one thread at most. Callers that need the same name share
 *   one look-up;
 * - each connection attempt starts a new look-up, so a name may move to another address. If there is no answer within
 *   `LOOKUP_WAIT_MS`, or the look-up fails, the last good addresses are used;
 * - a name without known addresses is also sent to the name servers directly, which takes no thread. They know neither
 *   the hosts file nor search domains, so the system's answer replaces theirs when it arrives.
 */
import { ADDRCONFIG, type LookupAddress } from 'node:dns';
import { lookup, Resolver } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';

export type Addresses = readonly LookupAddress[];

/** Both methods reject if the name has no address. */
export interface NameService {
  /** Asks the system (getaddrinfo). */
  system(name: string): Promise<Addresses>;
  /** Asks only the name servers. */
  servers(name: string): Promise<Addresses>;
}

/** How long to wait for getaddrinfo before falling back to cached addresses or a direct DNS query. */
const LOOKUP_WAIT_MS = 50;

export class NameResolver {
  readonly #service: NameService;
  /** The last good addresses of each name. */
  readonly #cachedAddresses = new Map<string, Addresses>();
  /** Pending system lookups by name. One runs at a time, and the others wait. */
  readonly #lookups = new Map<string, Promise<Addresses>>();
  #lastLookup: Promise<unknown> = Promise.resolve();

  constructor(service: NameService) {
    this.#service = service;
  }

  /** The look-up function for node:net. */
  readonly lookup: LookupFunction = (name, { all }, callback) => {
    this.find(name).then(
      (addresses) => {
        if (all) callback(null, [...addresses]);
        else callback(null, addresses[0]!.address, addresses[0]!.family);
      },
      (error: NodeJS.ErrnoException) => callback(error, []),
    );
  };

  /** The addresses to connect to now. Rejects if none are known. */
  async find(name: string): Promise<Addresses> {
    const systemLookup = this.#lookUp(name);
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<undefined>((resolve) => {
      timer = setTimeout(() => resolve(undefined), LOOKUP_WAIT_MS);
    });
    try {
      return (
        (await Promise.race([systemLookup, timeout])) ??
        this.#cachedAddresses.get(name) ??
        (await this.#raceNameServers(name, systemLookup))
      );
    } catch (error) {
      const knownAddresses = this.#cachedAddresses.get(name);
      if (knownAddresses) return knownAddresses;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Starts the system's look-up of a name, or joins the one that has begun. Look-ups run one after another. */
  #lookUp(name: string): Promise<Addresses> {
    const pendingLookup = this.#lookups.get(name);
    if (pendingLookup) return pendingLookup;
    const systemLookup = this.#lastLookup
      .then(() => this.#service.system(name))
      .then((addresses) => {
        this.#cachedAddresses.set(name, addresses);
        return addresses;
      })
      .finally(() => this.#lookups.delete(name));
    this.#lastLookup = systemLookup.catch(() => {});
    this.#lookups.set(name, systemLookup);
    return systemLookup;
  }

  async #raceNameServers(name: string, systemLookup: Promise<Addresses>): Promise<Addresses> {
    const byServers = this.#service.servers(name).then(
      (addresses) => {
        if (!this.#cachedAddresses.has(name)) this.#cachedAddresses.set(name, addresses);
        return addresses;
      },
      () => systemLookup,
    );
    return await Promise.race([systemLookup, byServers]);
  }
}

/** The whole process shares one instance, so that its look-ups occupy only one thread. */
export const systemNames = new NameResolver({
  system: (name) => lookup(name, { all: true, hints: ADDRCONFIG }),
  async servers(name) {
    const resolver = new Resolver({ timeout: 1_000, tries: 2 });
    const answers = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    const addresses = answers.flatMap((answer, i) =>
      answer.status === 'fulfilled' ? answer.value.map((address) => ({ address, family: i === 0 ? 4 : 6 })) : [],
    );
    if (addresses.length === 0) throw new Error(`the name servers have no address for ${name}`);
    return addresses;
  },
});
