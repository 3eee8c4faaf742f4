/** Turns the TLS flags of a node, and of the commands that connect to one, into TLS settings. */
import type { Command, Option } from 'commander';
import { CliError, printNotice } from '../apps/terminal/report.js';
import { isLoopback } from '../client/address.js';
import { useTls } from '../client/tls.js';
import type { launchOptionTable, OptionValues } from '../core/config/option-table.js';
import { NodeError, type NodeLog } from '../core/config/options.js';
import { makeTls as makeNodeTls, type NodeTls, policyOf } from '../node/server/tls.js';
import { emptySettingsWarning, tlsVariables } from '../shared/base/empty-settings.js';
import { CredentialError, readCaCertificates, readCertAndKey } from '../shared/env/tls/credentials.js';
import type { RealTls } from '../shared/env/tls/real-tls.js';
import { flag } from './flag.js';
import * as values from './values.js';

type TlsFlags = OptionValues<typeof launchOptionTable, { default: unknown }>;

/** Makes `up` read its client TLS settings from the environment, as its nodes do. It has no TLS flags. */
export function addTlsOfEnvironment(up: Command): void {
  up.hook('preAction', () => {
    const { DISTRIBUTED_TLS_CA: tlsCa, DISTRIBUTED_TLS_CERT: tlsCert, DISTRIBUTED_TLS_KEY: tlsKey } = process.env;
    useTlsOf({ tlsCa, tlsCert, tlsKey });
  });
}

export function addTls(client: Command): void {
  for (const option of clientTlsFlags()) client.addOption(option);
  client.hook('preAction', (_, command) => useTlsOf(command.opts()));
}

const clientTlsFlags = (): readonly Option[] => [
  flag('--tls-ca <file>', 'connect with TLS; the CAs that sign the node certificates', values.file),
  flag('--tls-cert <file>', "the client's certificate, if the nodes ask for one", values.file),
  flag('--tls-key <file>', 'the key of that certificate', values.file),
];

/** Encrypts the connections that this process makes as a client, if the flags say so. */
function useTlsOf({ tlsCa, tlsCert, tlsKey }: TlsFlags): void {
  const warning = tlsCa
    ? !tlsCert && emptySettingsWarning(process.env, tlsVariables.slice(1), 'this client presents no certificate')
    : emptySettingsWarning(process.env, tlsVariables, 'only a rediss:// address uses TLS');
  if (warning) printNotice(warning);
  if (!tlsCa && !tlsCert && !tlsKey) return;
  if (!tlsCa) throw new CliError('--tls-cert and --tls-key need --tls-ca, which makes the connection use TLS', 2);
  if (!tlsCert !== !tlsKey) throw new CliError(`${tlsCert ? '--tls-key' : '--tls-cert'} is missing`, 2);
  const clientFiles = tlsCert && tlsKey ? { cert: tlsCert, key: tlsKey } : undefined;
  useTls(withFiles(() => ({ ca: readCaCertificates(tlsCa), ...(clientFiles && readCertAndKey(clientFiles)) })));
}

/** Runs `read`, and reports an invalid credential file as a CliError. */
export function withFiles<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof CredentialError) throw new CliError(error.message, 1);
    throw error;
  }
}

/** Checks a node's TLS flags. Returns undefined for a node without TLS. */
export function tlsOfNode(flags: TlsFlags, host: string, isInsecure: boolean): NodeTls | undefined {
  const { tlsCert: cert, tlsKey: key, tlsCa: ca, tlsMode: mode = 'require' } = flags;
  if (!cert && !key && !ca) {
    const dependentFlag = flags.tlsMode ? `--tls ${mode}` : flags.tlsPeerCa && '--tls-peer-ca';
    if (dependentFlag) throw new CliError(`${dependentFlag} needs --tls-cert, --tls-key and --tls-ca`, 2);
    return undefined;
  }
  const missingFlag = !cert ? '--tls-cert' : !key ? '--tls-key' : '--tls-ca';
  if (!cert || !key || !ca)
    throw new CliError(`--tls-cert, --tls-key and --tls-ca belong together; pass ${missingFlag}`, 2);
  const policy = policyOf(mode, !isLoopback(host) && !isInsecure);
  return { files: { cert, key, ca, peerCa: flags.tlsPeerCa }, policy };
}

/** Returns a warning if empty variables leave a node without TLS, or without a separate CA for its peers. */
export function emptyTlsWarning(tls: NodeTls | undefined): string | undefined {
  const peerCaVariable = 'DISTRIBUTED_TLS_PEER_CA';
  if (!tls)
    return emptySettingsWarning(process.env, [...tlsVariables, peerCaVariable, 'DISTRIBUTED_TLS'], 'TLS is off');
  if (tls.files.peerCa) return undefined;
  return emptySettingsWarning(process.env, [peerCaVariable], 'the CAs in --tls-ca also sign for nodes');
}

export function makeTls(tls: NodeTls, id: number, log: NodeLog): RealTls {
  try {
    return makeNodeTls(tls, id, log);
  } catch (error) {
    throw error instanceof NodeError ? new CliError(error.message, 1) : error;
  }
}
