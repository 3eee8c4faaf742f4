/**
 * How a command finds its cluster: by `--at`, `--data-dir`, DISTRIBUTED_PEERS, local data directories, or the ports
 * of `up`, in this order.
 *
 * Invariant: a command that has found a cluster in an earlier release finds the same one. In those releases, clients
 * ignored data directories, and `cli` and `status` ignored DISTRIBUTED_AT. So a node on the ports of `up` takes
 * precedence over both, and a command warns when it ignores the variable.
 */
import type { Command } from 'commander';
import { type Address, formatAddress, parseAddress, withoutLogin } from '../client/address.js';
import { DATABASE_COUNT } from '../protocol/databases.js';
import { defaultNodes } from '../terminal/call.js';
import { CliError, printNotice } from '../terminal/report.js';
import { option } from './flag.js';
import { addLogin, chooseDataDir, localNodes, trustOtherMembers } from './login.js';
import { addTls } from './tls.js';
import * as values from './values.js';

const atHelp =
  'nodes to try, as host:port,… or redis://… (default: those in DISTRIBUTED_PEERS, else those whose data directory is here, or 127.0.0.1:8080, 8081 and 8082)';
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
type Role = 'client' | 'administrator';

interface Target {
  readonly nodes: readonly Address[];
  readonly usesDataDir?: boolean;
}

export const dbFlag = (help = 'the database, 0 to 15 (default: 0)') =>
  option('--db <n>', help, values.integer(0, DATABASE_COUNT - 1));

/**
 * Adds `--at`, `--data-dir`, and the TLS and login flags, whose values `tlsFor` and `loginFor` have. `connects`: false
 * if this run needs no cluster, so that none is looked for and no password is asked for.
 */
export function addAt(command: Command, role: Role, connects = () => true): Command {
  const at = option('--at <list>', atHelp, values.addressList);
  command.addOption(takesAddresses(command) ? at : at.env('DISTRIBUTED_AT'));
  // Not bound to DISTRIBUTED_DATA_DIR: the variable adds a search location, while this flag replaces them all.
  addTls(command.addOption(option('--data-dir <folder>', dataDirHelp, values.directory)));
  let target: Target;
  command.hook('preAction', async () => {
    if (!connects()) return;
    target = explicitTarget(command, role) ?? (await discoverTarget(role));
    if (role === 'client' && target.usesDataDir) trustOtherMembers();
    command.setOptionValue('at', target.nodes);
  });
  addLogin(command, () => role === 'administrator' || target.usesDataDir === true, connects);
  return command;
}

const takesAddresses = (command: Command): boolean => command.registeredArguments[0]?.name() === 'addresses';

function explicitTarget(command: Command, role: Role): Target | undefined {
  const { at = [], dataDir } = command.opts<{ at?: readonly Address[]; dataDir?: string }>();
  const nodes = [...(takesAddresses(command) ? (command.processedArgs[0] as Address[]) : []), ...at];
  if (dataDir === undefined) return nodes.length > 0 ? { nodes } : undefined;
  chooseDataDir(dataDir);
  // For clients, `--data-dir` overrides DISTRIBUTED_AT, so that `del --data-dir test` cannot hit another cluster.
  const isOverridden = role === 'client' && command.getOptionValueSource('at') === 'env';
  return { nodes: nodes.length === 0 || isOverridden ? localNodes() : nodes, usesDataDir: true };
}

async function discoverTarget(role: Role): Promise<Target> {
  const localAddresses = localNodes();
  const peers = fromVariable('DISTRIBUTED_PEERS', values.peers)?.map(({ address }) => parseAddress(address));
  if (peers) {
    warnOfIgnoredAt(peers, 'DISTRIBUTED_PEERS is set');
    return {
      nodes: role === 'client' ? peers : [...peers, ...localAddresses.filter((one) => !includesAddress(peers, one))],
    };
  }
  if (role === 'administrator' && localAddresses.length > 0) {
    warnOfIgnoredAt(localAddresses, 'a data directory is here');
    return { nodes: localAddresses };
  }
  if (localAddresses.length === 0 && !process.env.DISTRIBUTED_AT) return { nodes: defaultNodes };
  const defaultNode = await (await import('./probe.js')).probe(defaultNodes);
  if (!defaultNode) {
    const nodes = fromVariable('DISTRIBUTED_AT', values.addressList);
    return nodes ? { nodes } : { nodes: localAddresses, usesDataDir: true };
  }
  if (process.env.DISTRIBUTED_AT) warnOfIgnoredAt([defaultNode.address], 'a node listens on a default port');
  else if (process.stderr.isTTY && !includesAddress(localAddresses, defaultNode.address))
    printNotice(`using the node at ${formatAddress(defaultNode.address)}; for another, pass --at or --data-dir`);
  return { nodes: defaultNodes, usesDataDir: defaultNode.refuses };
}

/** Warns that the nodes `usedNodes` override DISTRIBUTED_AT, even in a script, which could change the wrong cluster. */
function warnOfIgnoredAt(usedNodes: readonly Address[], reason: string): void {
  const text = process.env.DISTRIBUTED_AT;
  if (!text || namesOneOf(text, usedNodes)) return;
  const cluster = usedNodes.map(formatAddress).join(',');
  printNotice(
    `using the cluster at ${cluster}, not DISTRIBUTED_AT, because ${reason}; to use that, pass --at "$DISTRIBUTED_AT"`,
  );
}

/** Whether the address list includes any of `nodes`. False for an invalid list, which the command ignores anyway. */
function namesOneOf(list: string, nodes: readonly Address[]): boolean {
  try {
    const withNumericHost = (one: Address): Address => (one.host === 'localhost' ? { ...one, host: '127.0.0.1' } : one);
    return values.addressList(list).some((one) => includesAddress(nodes.map(withNumericHost), withNumericHost(one)));
  } catch {
    return false;
  }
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
