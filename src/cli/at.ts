/** Where an ordinary client of a cluster finds its nodes. */
import type { Command } from 'commander';
import { type Address, parseAddress } from '../client/address.js';
import { usualNodes } from './call.js';
import { option } from './flag.js';
import { addLogin } from './login.js';
import { CliError } from './report.js';
import { addTls } from './tls.js';
import * as values from './values.js';

export const nodesToTry =
  'nodes to try, as host:port (default: those in DISTRIBUTED_PEERS, else 127.0.0.1:8080, 8081 and 8082)';

/** The members in DISTRIBUTED_PEERS; without it, the nodes of `distributed up`. */
export function defaultAddresses(): readonly Address[] {
  const list = process.env.DISTRIBUTED_PEERS;
  if (!list) return usualNodes;
  try {
    return values.peers(list).map((peer) => parseAddress(peer.address));
  } catch (error) {
    throw new CliError(`'${list}' from env 'DISTRIBUTED_PEERS' is invalid. ${(error as Error).message}`, 2);
  }
}

export interface AtFlags {
  readonly at?: readonly Address[];
}

/** Adds `--at`, and the TLS and log-in flags of `distributed cli`. `usualTls` and `loginFor` have their values. */
export function addAt(command: Command): Command {
  command.addOption(option('--at <list>', nodesToTry, values.addressList).env('DISTRIBUTED_AT'));
  addTls(command);
  addLogin([command], false);
  return command;
}

export const addressesOf = ({ at }: AtFlags): readonly Address[] => at ?? defaultAddresses();
