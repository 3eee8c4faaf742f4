/**
 * How a command finds its cluster: by `--at`, `--data-dir`, DISTRIBUTED_AT or DISTRIBUTED_ADDRESSES, DISTRIBUTED_PEERS,
 * the data directories of running local nodes, or the ports of `up`, in this order. What listens on a port never
 * decides which step applies.
 */
import type { Command } from 'commander';
import { defaultNodes, noteFlags } from '../apps/terminal/call.js';
import { CliError } from '../apps/terminal/report.js';
import { type Address, formatAddress, parseAddress, withoutLogin } from '../client/address.js';
import { DATABASE_COUNT } from '../shared/protocol/databases.js';
import { option } from './flag.js';
import { addLogin, chooseDataDir, localCluster, localNodes, refusesClient, trustOtherMembers } from './login.js';
import { addTls } from './tls.js';
import * as values from './values.js';

const atHelp =
  'nodes to try, as host:port,… or redis://… (default: those in DISTRIBUTED_ADDRESSES or DISTRIBUTED_PEERS, else those that run on a data directory here, else 127.0.0.1:8080, 8081 and 8082)';
const dataDirHelp = 'data directory of a node on this machine, or of `up`: finds the node, and needs no login';

export interface AtFlags {
  /** The nodes that were named or found. */
  readonly at: readonly Address[];
  /** The database, from `--db` or a URL. */
  readonly db?: number;
}

/**
 * The kind of command. An `administrator` prefers to log in through a local data directory; a `client` does so only
 * when it must.
 */
export type Role = 'client' | 'administrator';

interface Target {
  readonly nodes: readonly Address[];
  readonly usesDataDir?: boolean;
  /** The nodes of the second variable, if both are set. */
  readonly alsoNamed?: readonly values.NodeAddress[] | undefined;
}

export const dbFlag = (help = 'the database, 0 to 15 (default: 0)') =>
  option('--db <n>', help, values.integer(0, DATABASE_COUNT - 1));

/**
 * Adds `--at`, `--data-dir`, and the TLS and login flags, whose values `tlsFor` and `loginFor` have. `connects`: false
 * if this run needs no cluster, so that none is looked for and no password is asked for.
 */
export function addAt(command: Command, role: Role, connects = () => true): Command {
  command.addOption(option('--at <list>', atHelp, values.addressList).env('DISTRIBUTED_AT'));
  // Not bound to DISTRIBUTED_DATA_DIR: the variable adds a search location, while this flag replaces them all.
  addTls(command.addOption(option('--data-dir <directory>', dataDirHelp, values.directory)));
  let target: Target;
  let isNamed = false;
  command.hook('preAction', async () => {
    if (!connects()) return;
    const explicit = await explicitTarget(command);
    isNamed = explicit !== undefined && (!explicit.usesDataDir || command.getOptionValueSource('at') === 'cli');
    target = explicit ?? (await discoverTarget(role));
    if (role === 'client' && target.usesDataDir) trustOtherMembers();
    command.setOptionValue('at', target.nodes);
  });
  addLogin(command, () => role === 'administrator' || target.usesDataDir === true, connects);
  command.hook('preAction', () => noteFlags(connectionFlags(command, isNamed)));
  return command.hook('preAction', () => (target?.alsoNamed ? refuseTwoClusters(target) : undefined));
}

/** What a suggested command must repeat: the shell keeps its variables, and a password is never printed. */
function connectionFlags(command: Command, isNamed: boolean): Record<string, string | undefined> {
  const { at = [], db } = command.opts<{ at?: readonly values.NodeAddress[]; db?: number }>();
  const typed = (name: string): string | undefined =>
    command.getOptionValueSource(name) === 'cli' ? command.getOptionValue(name) : undefined;
  const nodes = at.map((one) => (one.url?.tls ? 'rediss://' : '') + formatAddress(one));
  return {
    at: isNamed ? nodes.join(',') : undefined,
    'data-dir': typed('dataDir'),
    'tls-ca': typed('tlsCa'),
    'tls-cert': typed('tlsCert'),
    'tls-key': typed('tlsKey'),
    user: typed('user') ?? at.find(({ url }) => url?.user)?.url?.user,
    // At the prompt, SELECT changes the database.
    db: db && command.name() !== 'cli' ? `${db}` : undefined,
  };
}

async function refuseTwoClusters({ nodes, alsoNamed = [] }: Target): Promise<void> {
  const { variablesConflict } = await import('../client/db/address-variables.js');
  const { Connection } = await import('../client/connection.js');
  const platform = (await import('../client/core/real-platform.js')).realPlatform(Connection.open);
  const addresses = alsoNamed.map((node) => node.url ?? node);
  const conflict = await variablesConflict({ platform, addresses: nodes }, { platform, addresses });
  if (conflict) throw new CliError(conflict, 2);
}

async function explicitTarget(command: Command): Promise<Target | undefined> {
  const { at = [], dataDir } = command.opts<{ at?: readonly Address[]; dataDir?: string }>();
  const args = command.registeredArguments[0]?.name() === 'addresses' ? (command.processedArgs[0] as Address[]) : [];
  const nodes = command.getOptionValueSource('at') === 'env' ? args : [...args, ...at];
  if (dataDir === undefined) return nodes.length > 0 ? { nodes } : undefined;
  await chooseDataDir(dataDir);
  return { nodes: nodes.length > 0 ? nodes : await localCluster(), usesDataDir: true };
}

async function discoverTarget(role: Role): Promise<Target> {
  const [named, alsoNamed] = ['AT', 'ADDRESSES'].map((name) => fromVariable(`DISTRIBUTED_${name}`, values.addressList));
  if (named ?? alsoNamed) return { nodes: (named ?? alsoNamed)!, alsoNamed: named && alsoNamed };
  const peers = fromVariable('DISTRIBUTED_PEERS', values.peers)?.map(({ address }) => parseAddress(address));
  if (peers) {
    const others = role === 'client' ? [] : (await localNodes()).map(({ address }) => address);
    return { nodes: [...peers, ...others.filter((one) => !includesAddress(peers, one))] };
  }
  const nodes = await localCluster();
  if (nodes.length === 0) return { nodes: defaultNodes };
  return { nodes, usesDataDir: role === 'client' && (await refusesClient(nodes)) };
}

const includesAddress = (list: readonly Address[], { host, port }: Address): boolean =>
  list.some((one) => one.host === host && one.port === port);

function fromVariable<T>(name: string, parse: (text: string) => T): T | undefined {
  const text = process.env[name];
  try {
    return text ? parse(text) : undefined;
  } catch (error) {
    throw new CliError(`'${withoutLogin(text!)}' from env '${name}' is invalid. ${(error as Error).message}`, 2);
  }
}
