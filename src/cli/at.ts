/** Where an ordinary client of a cluster finds its nodes. */
import type { Command } from 'commander';
import { type Address, parseAddress } from '../client/address.js';
import { DATABASE_COUNT } from '../protocol/databases.js';
import { usualNodes } from './call.js';
import { option } from './flag.js';
import { addLogin } from './login.js';
import { CliError } from './report.js';
import { addTls } from './tls.js';
import * as values from './values.js';

export const nodesToTry =
  'nodes to try, as host:port or redis://… (default: those in DISTRIBUTED_PEERS, else 127.0.0.1:8080, 8081 and 8082)';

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
  /** Also set by a URL. */
  readonly db?: number;
}

export const dbFlag = (help = 'the database, 0 to 15 (default: 0)') =>
  option('--db <n>', help, values.integer(0, DATABASE_COUNT - 1));

/** Adds `--at`, `--db`, and the TLS and log-in flags, whose values `usualTls` and `loginFor` have. */
export function addAt(command: Command): Command {
  command.addOption(option('--at <list>', nodesToTry, values.addressList).env('DISTRIBUTED_AT'));
  addTls(command.addOption(dbFlag()));
  addLogin([command], false);
  return command;
}

export const addressesOf = ({ at }: AtFlags): readonly Address[] => at ?? defaultAddresses();
