/**
 * Chooses the login for commands that connect to nodes. The user comes from `--user` or the environment, and a missing
 * password is prompted for. No flag takes a password, because other users of the machine see arguments; a URL may still
 * contain one.
 *
 * Commands need no user or password on the machine of a node, if they may read its data directory
 * (src/node/server/users/local-admin.ts).
 */
import { createHmac, randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CliError, printNotice } from '../apps/terminal/report.js';
import { type Address, defaultAddress, isLoopback, isWildcard, parseAddress } from '../client/address.js';
import { type Login, useLogin } from '../client/login.js';
import { defaultTls, setNodeTlsLookup, type TlsOptions, useTls } from '../client/tls.js';
import { databasesOf } from '../client/url.js';
import { emptySettingsWarning, loginVariables } from '../shared/base/empty-settings.js';
import { trimPassword, trimToken } from '../shared/base/secret-text.js';
import { mayBeLocked } from '../shared/env/locks/directory-lock.js';
import { hasInterfaceAddress } from '../shared/env/real-network.js';
import { ADMIN_FILE, type AdminFile, adminProof, LOCAL_USER } from '../shared/protocol/local-admin.js';
import { flag } from './flag.js';
import { askSecret } from './password-input.js';
import { clusterIn, defaultDataDir } from './serve/data-directories.js';
import type * as values from './values.js';

/** Adds the flag `--user`. `isLocal`: whether the command may log in through a local node's data directory. */
export function addLogin(command: Command, isLocal: () => boolean, connects = () => true): void {
  command.addOption(flag('--user <name>', 'log in as this user; the password is asked for'));
  command.hook('preAction', async () => {
    if (!connects()) return;
    const { user } = command.opts<{ user?: string }>();
    const url = applyUrls(command);
    if (url && (user === undefined || user === url.user)) await logInAs(url.user, isLocal(), url.password);
    else await logInAs(user, isLocal());
  });
}

/** Sets TLS and `--db` from the command's node URLs. Returns the first URL that names a user. */
function applyUrls(command: Command): Address | undefined {
  const { at, db } = command.opts<{ at?: readonly Address[]; db?: number }>();
  const urls = [...command.processedArgs, at].flat().flatMap((one?: values.NodeAddress) => one?.url ?? []);
  const databases = databasesOf([{ database: db }, ...urls]);
  if (databases.length > 1) throw new CliError(`name one database, not ${databases.join(' and ')}`, 2);
  command.setOptionValue('db', databases[0]);
  if (urls.some(({ tls }) => tls)) useTls(defaultTls() ?? {});
  return urls.find(({ user }) => user !== undefined);
}

async function logInAs(
  user: string | undefined,
  isLocal: boolean,
  givenPassword = passwordOfEnvironment(),
): Promise<void> {
  const token = trimToken(process.env.DISTRIBUTED_TOKEN);
  if (user !== undefined) {
    // Piped input contains the commands, so the password cannot be read from it.
    if (givenPassword === undefined && !process.stdin.isTTY)
      throw new CliError(`--user ${user} needs a password; without a terminal, set DISTRIBUTED_PASSWORD`, 2);
    const login = { user, password: givenPassword ?? (await askSecret(`password of ${user}: `)) };
    useLogin(() => login);
  } else if (token) useLogin(() => loginFromToken(token));
  else {
    const warning = emptySettingsWarning(process.env, loginVariables, 'this command names no user');
    if (warning) printNotice(warning);
    if (isLocal) useLogin(localLogin);
  }
  if (isLocal) setNodeTlsLookup(localTls);
}

/** An empty password counts as unset. Without a terminal to ask on, it is sent, since a `nopass` user accepts it. */
function passwordOfEnvironment(): string | undefined {
  const password = trimPassword(process.env.DISTRIBUTED_PASSWORD);
  return password === '' && process.stdin.isTTY ? undefined : password;
}

function loginFromToken(token: string): Login {
  const colon = token.indexOf(':');
  if (colon < 1) throw new CliError('DISTRIBUTED_TOKEN must have the form user:password', 2);
  return { user: token.slice(0, colon), password: token.slice(colon + 1) };
}

// Logging in as administrator through a local data directory

/** The data directory of `up`, which has a subdirectory for each node. */
let upDataDir: string | undefined;

/** Lets `up` be the administrator of its own nodes. */
export function logInToOwnNodes(dataDir: string): void {
  upDataDir = dataDir;
  useLogin(localLogin);
}

/** The value of `--data-dir`. If set, no other directory is searched, as it may belong to another cluster. */
let chosenDataDir: string | undefined;

export async function chooseDataDir(dataDir: string): Promise<void> {
  chosenDataDir = dataDir;
  if ((await localNodes()).length > 0) return;
  throw new CliError(
    `no node runs on ${dataDir}, or this user may not read its file '${ADMIN_FILE}'; pass the --data-dir of a running node`,
  );
}

/** Candidate data directories: the search locations and their `node-*` subdirectories. */
function nodeDirs(): string[] {
  const defaultDirs = [process.env.DISTRIBUTED_DATA_DIR, upDataDir, defaultDataDir, join(defaultDataDir, 'up')];
  return (chosenDataDir ? [chosenDataDir] : defaultDirs).flatMap((directory) =>
    directory ? [directory, ...nodesBelow(directory)] : [],
  );
}

function nodesBelow(directory: string): string[] {
  try {
    return readdirSync(directory).flatMap((name) => (name.startsWith('node-') ? join(directory, name) : []));
  } catch {
    return [];
  }
}

function readAdmin(dataDir: string): (AdminFile & { readonly writtenMs: number })[] {
  const path = join(dataDir, ADMIN_FILE);
  try {
    return [{ ...(JSON.parse(readFileSync(path, 'utf8')) as AdminFile), writtenMs: statSync(path).mtimeMs }];
  } catch {
    return [];
  }
}

/** Then the node counts as frozen, and the next one is asked. */
const admissionTimeoutMs = 2_000;

const isLocalHost = (host: string): boolean => isLoopback(host) || isWildcard(host);

/** The address at which a node on this wildcard is reached. `::` includes IPv4, which a machine may lack. */
function loopbackFor(wildcard: string): string {
  return wildcard.includes(':') && !hasInterfaceAddress(defaultAddress.host) && hasInterfaceAddress('::1')
    ? '::1'
    : defaultAddress.host;
}

/** The running nodes whose data directory this process may read. A killed node leaves its admin file behind. */
export async function localNodes(): Promise<{ readonly address: Address; readonly dataDir: string }[]> {
  const nodes = [];
  for (const dataDir of nodeDirs()) {
    const [file] = readAdmin(dataDir);
    if (!file || !(await mayBeLocked(dataDir))) continue;
    const { host, port } = parseAddress(file.address);
    nodes.push({ address: { host: isWildcard(host) ? loopbackFor(host) : host, port }, dataDir });
  }
  return nodes;
}

/** The addresses of `localNodes`. Throws if these belong to several clusters. */
export async function localCluster(): Promise<readonly Address[]> {
  const nodes = await localNodes();
  const oneOfEach = new Map(nodes.map(({ dataDir }) => [clusterIn(dataDir), dataDir]));
  oneOfEach.delete('');
  if (oneOfEach.size <= 1) return nodes.map(({ address }) => address);
  const problem = `the nodes that run on ${[...oneOfEach.values()].join(' and ')} belong to different clusters`;
  throw new CliError(`${problem}; choose one with --data-dir or --at`, 2);
}

/** Whether the first node that answers refuses this client without the login and TLS of its data directory. */
export async function refusesClient(nodes: readonly Address[]): Promise<boolean> {
  const { ask } = await import('../client/connection.js');
  for (const address of nodes) {
    const reply = await ask(address, 'MEMBERS\n', admissionTimeoutMs, admissionTimeoutMs).catch(() => undefined);
    if (reply !== undefined) return /^ERR (denied|protocol) /.test(reply);
  }
  return false;
}

/**
 * Finds the admin file of the node at this address. An exact host match wins, since 127.0.0.1 and 127.0.0.2 may use the
 * same port. Then the newest file wins, since a killed node leaves its file behind.
 */
function adminFileOf(host: string, port: number, read = readAdmin): AdminFile | undefined {
  const files = nodeDirs()
    .flatMap(read)
    .map((file) => ({ file, own: parseAddress(file.address) }))
    .filter(({ own }) => own.port === port && (own.host === host || (isLocalHost(own.host) && isLocalHost(host))));
  const isExact = ({ own }: { readonly own: Address }): number => Number(own.host === host);
  return files.toSorted((a, b) => isExact(b) - isExact(a) || b.file.writtenMs - a.file.writtenMs)[0]?.file;
}

/** Kept from the last local node that was used, because a node that stops deletes its file. */
let otherMembersTls: TlsOptions | undefined;
let mayUseOtherMembers = false;

/** Lets a command that has found its cluster through a data directory fail over to members whose directory it lacks. */
export function trustOtherMembers(): void {
  mayUseOtherMembers = true;
}

/** Verifies a local node by the certificate fingerprint in its data directory, and other members by that node's CA. */
function localTls(host: string, port: number): TlsOptions | undefined {
  const file = adminFileOf(host, port);
  if (!file) return otherMembersTls;
  if (mayUseOtherMembers) otherMembersTls = file.ca ? { ca: file.ca } : undefined;
  return file.fingerprint ? { fingerprint: file.fingerprint } : undefined;
}

const lastFiles = new Map<string, ReturnType<typeof readAdmin>>();
/** The addresses at which this process has been the administrator. It never continues there as another user. */
const administered = new Set<string>();

/** A node that starts accepts connections before it has a file. Its refusal of an old proof shows that it has one. */
function readOrRecallAdmin(dataDir: string): ReturnType<typeof readAdmin> {
  const files = readAdmin(dataDir);
  if (files.length > 0) lastFiles.set(dataDir, files);
  return lastFiles.get(dataDir) ?? [];
}

function localLogin({ host, port }: Address): Login | undefined {
  // Read the clock before the file, so that a restarted node can detect a proof made with its old admin file.
  const time = String(Date.now());
  const file = adminFileOf(host, port, readOrRecallAdmin);
  if (!file) return undefined;
  const key = Buffer.from(file.secret, 'hex');
  const sign = (text: string) => createHmac('sha256', key).update(text).digest();
  const password = adminProof(sign, time, randomBytes(16).toString('hex'));
  const name = `${host}:${port}`;
  const onReply: Login['onReply'] = (isAccepted) => {
    if (isAccepted) administered.add(name);
    else if (adminFileOf(host, port, readOrRecallAdmin)?.secret !== file.secret) return 'outdated';
    return isAccepted || !administered.has(name) ? 'OK' : 'lost';
  };
  // The file may be that of a killed node, whose port another one has now.
  return { user: LOCAL_USER, password, isOptional: !administered.has(name), onReply };
}
