/** Builds a node's TLS from its certificate files and its TLS migration mode. */

import type { TlsMode } from '../../core/config/option-table.js';
import { NodeError, type NodeLog } from '../../core/config/options.js';
import { CredentialError, type CredentialFiles, Credentials } from '../../shared/env/tls/credentials.js';
import { urisOf } from '../../shared/env/tls/peer-certificate.js';
import { RealTls, type TlsPolicy } from '../../shared/env/tls/real-tls.js';
import { nodeUri, OWN_PREFIX } from '../../shared/protocol/certificate-names.js';

/** What a node needs to make its TLS. */
export interface NodeTls {
  readonly files: CredentialFiles;
  readonly policy: TlsPolicy;
}

/**
 * Builds the TLS policy. `isReachableRemotely` means that other machines can reach the node, so it must authenticate
 * clients.
 */
export function policyOf(mode: TlsMode, isReachableRemotely: boolean): TlsPolicy {
  return { dials: mode !== 'accept', isRequired: mode === 'require', asksClients: isReachableRemotely };
}

/** Loads the node's TLS credentials. Throws a NodeError if the files are invalid. */
export function makeTls({ files, policy }: NodeTls, id: number, log: NodeLog): RealTls {
  try {
    const credentials = new Credentials(
      files,
      (text) => log('warn', text, { event: 'certificate.invalid' }),
      (text) => log('info', text, { event: 'certificate.reloaded' }),
    );
    checkHolder(files.cert, credentials.current.cert, id);
    return new RealTls(credentials, policy);
  } catch (error) {
    throw error instanceof CredentialError ? new NodeError(error.message) : error;
  }
}

/** Throws if the certificate was issued to a client or to another node, because peers would reject it. */
function checkHolder(path: string, cert: string, id: number): void {
  const names = urisOf(cert).filter((uri) => uri.startsWith(OWN_PREFIX));
  if (names.length === 0 || names.includes(nodeUri(id))) return;
  const holder = names[0]!.slice(OWN_PREFIX.length).replace('/', ' ');
  throw new NodeError(`${path} is the certificate of ${holder}; make one with: distributed cert node ${id} HOST`);
}
