/** `connect` creates a client over sockets. It ignores the process-wide TLS and login settings. */
import { readFileSync } from 'node:fs';
import { emptySettingsWarning, loginVariables, tlsVariables } from '../../shared/base/empty-settings.js';
import { trimPassword, trimToken } from '../../shared/base/secret-text.js';
import { type Address, AddressError, defaultAddress, toAddress } from '../address.js';
import { Connection } from '../connection.js';
import { DistributedError } from '../core/errors.js';
import { realPlatform, warn } from '../core/real-platform.js';
import { loginOf } from '../login.js';
import { contextOf, type TlsOptions } from '../tls.js';
import { databasesOf, isUrl, parseUrl } from '../url.js';
import { variablesConflict } from './address-variables.js';
import { argumentError, checkDatabase, checkNames } from './arguments.js';
import { Db, type DbOptions, dbOptionNames, startEngine } from './db.js';

export type Addresses = string | Address | readonly (string | Address)[];

/** The options of `connect`. */
export interface ConnectOptions extends DbOptions {
  /** Encrypts the connections. `{}` trusts the CAs that Node.js knows. */
  readonly tls?: TlsOptions | undefined;
}

/**
 * Returns a client at once, which connects in the background. `addresses` are one or more members: `host:port` or a
 * `redis://` URL, several with commas, or a list. Without them, addresses, TLS and the user come from `DISTRIBUTED_*`.
 *
 * @example
 * const db = connect('127.0.0.1:8080,127.0.0.1:8081');
 * await db.set('greeting', 'hello', { ttlMs: 60_000 });
 * console.log(await db.get('greeting'));
 * await db.close();
 */
export function connect(addresses?: Addresses, options: ConnectOptions = {}): Db {
  checkNames('connect', options, ['tls', ...dbOptionNames]);
  const { nodes, tls, others } = resolveCluster(addresses, options);
  const { DISTRIBUTED_ADDRESSES: first, DISTRIBUTED_AT: second } = addresses === undefined ? process.env : {};
  const platform = platformWith(tls);
  if (!first || !second) return new Db(startEngine('connect', { platform, addresses: nodes }, others));
  const atNodes = parseAddresses(second, 'DISTRIBUTED_AT');
  const at = withDefaults(optionsOf(atNodes), { ...others, tls });
  const checked = variablesConflict(
    { platform, addresses: nodes, login: loginOf(others, 'connect') },
    { platform: platformWith(at.tls), addresses: atNodes, login: loginOf(at, 'DISTRIBUTED_AT') },
  ).then((conflict) => conflict && engine.end(new DistributedError('cluster-changed', conflict)));
  const open: typeof platform.open = (...args) => checked.then(() => platform.open(...args));
  const engine = startEngine('connect', { platform: { ...platform, open }, addresses: nodes }, others);
  return new Db(engine);
}

const platformWith = (tls: TlsOptions | undefined) =>
  realPlatform((address, timeoutMs) => Connection.dial(address, timeoutMs, { tls }));

/** Checks addresses and TLS, and completes the options from the addresses or the environment. */
export function resolveCluster(addresses: Addresses | undefined, options: ConnectOptions) {
  const parsedAddresses = addresses === undefined ? addressesOfEnvironment() : parseAddresses(addresses, 'addresses');
  const databases = databasesOf([options, ...parsedAddresses]);
  for (const database of databases) checkDatabase(database);
  if (databases.length > 1) throw new TypeError(`a client has one database, not ${databases.join(' and ')}`);
  const defaults = withDefaults(addresses === undefined ? optionsOfEnvironment() : {}, optionsOf(parsedAddresses));
  // Programs pass `process.env.DISTRIBUTED_TOKEN`, which counts as unset if it is empty.
  const token = options.token === '' ? undefined : options.token;
  const { tls, ...others } = withDefaults({ ...options, token, database: databases[0] }, defaults);
  if (tls !== undefined) checkTls(tls);
  const variables = addresses === undefined ? process.env : {};
  warnOfEmptySettings({ ...variables, token: options.token === '' ? '' : undefined }, tls, others);
  return { nodes: parsedAddresses.map(({ host, port }) => ({ host, port: Number(port) })), tls, others };
}

/** Warns if empty values among `settings`, which are options and variables, leave the client less protected. */
function warnOfEmptySettings(settings: NodeJS.ProcessEnv, tls: TlsOptions | undefined, login: DbOptions): void {
  const [caVariable, ...certificateVariables] = tlsVariables;
  const warnings = [
    !tls && emptySettingsWarning(settings, tlsVariables, 'TLS is off'),
    tls && !tls.ca && emptySettingsWarning(settings, [caVariable], 'the client trusts the CAs that Node.js knows'),
    tls && !tls.cert && emptySettingsWarning(settings, certificateVariables, 'the client presents no certificate'),
    !hasLogin(login) && emptySettingsWarning(settings, ['token', ...loginVariables], 'the client does not log in'),
  ];
  for (const warning of warnings) if (warning) warn(warning);
}

function parseAddresses(addresses: unknown, name: string): Address[] {
  const list = [addresses].flat().flatMap((one) => (typeof one === 'string' ? one.trim().split(/\s*,\s*/) : [one]));
  if (list.length === 0) throw new TypeError(`${name} must have at least one host:port`);
  try {
    return list.map((one) => {
      const address = isUrl(one) ? parseUrl(one) : toAddress(one as string | Address);
      if (typeof address.host !== 'string') throw argumentError(`the host in ${name}`, 'a string', address.host);
      return address;
    });
  } catch (error) {
    if (!(error instanceof AddressError)) throw error;
    const areOptions = addresses?.constructor === Object && !('host' in (addresses as object));
    const remedy = areOptions ? '. Options come second; pass undefined first for the default addresses' : '';
    throw new TypeError(`${name}: ${error.message}${remedy}`);
  }
}

/** Extracts TLS and login options given inside addresses, as for `Client.connect`. They apply to all members. */
function optionsOf(addresses: readonly Address[]): ConnectOptions {
  const { user, password, token } = addresses.find(hasLogin) ?? {};
  return { tls: addresses.find(({ tls }) => tls !== undefined)?.tls, user, password, token };
}

const hasLogin = ({ user, password, token }: DbOptions): boolean => (user ?? password ?? token) !== undefined;

function withDefaults(options: ConnectOptions, defaults: ConnectOptions): ConnectOptions {
  const { user, password, token } = hasLogin(options) ? options : defaults;
  return { ...options, tls: options.tls ?? defaults.tls, user, password, token };
}

function checkTls(tls: TlsOptions): void {
  checkNames('tls', tls, ['ca', 'cert', 'key', 'serverName', 'fingerprint']);
  try {
    contextOf(tls);
  } catch (error) {
    throw new TypeError(`tls must have the contents of PEM files as ca, cert and key: ${(error as Error).message}`);
  }
}

/** The nodes of `distributed up`. */
const defaultNodes = [0, 1, 2].map((at) => ({ host: defaultAddress.host, port: defaultAddress.port + at }));

function addressesOfEnvironment(): Address[] {
  const { DISTRIBUTED_ADDRESSES: addresses, DISTRIBUTED_AT: at, DISTRIBUTED_PEERS: peers } = process.env;
  if (addresses) return parseAddresses(addresses, 'DISTRIBUTED_ADDRESSES');
  if (at) return parseAddresses(at, 'DISTRIBUTED_AT');
  if (peers) return parseAddresses(peers.replace(/\d+=/g, ''), 'DISTRIBUTED_PEERS');
  return defaultNodes;
}

/** Reads TLS and login options from the same environment variables as the CLI. */
function optionsOfEnvironment(): ConnectOptions {
  const { DISTRIBUTED_USER: user, DISTRIBUTED_PASSWORD: password, DISTRIBUTED_TOKEN: token } = process.env;
  const [ca, cert, key] = ['CA', 'CERT', 'KEY'].map((name) => fileOf(`DISTRIBUTED_TLS_${name}`));
  const tls = { ...(ca && { ca }), ...(cert && { cert }), ...(key && { key }) };
  return {
    tls: (ca ?? cert ?? key) && tls,
    ...(user ? { user, password: trimPassword(password) } : { token: trimToken(token) }),
  };
}

function fileOf(variable: string): Buffer | undefined {
  const path = process.env[variable];
  try {
    return path ? readFileSync(path) : undefined;
  } catch (error) {
    throw new TypeError(`${variable} must name a file that can be read: ${(error as Error).message}`);
  }
}
