/**
 * Whether the other end of an encrypted connection is the node that it should be.
 *
 * A certificate that was made for a node names it in a URI. One that was made for a machine names the host, and serves
 * for every member that the cluster knows at that host. A certificate that names another node never serves, so two
 * nodes on one machine cannot take each other's place.
 */
import type { Encryption, Tls } from '../../../shared/env/env.js';
import { parseAddress } from '../../../shared/protocol/address.js';
import { NODE_PREFIX, nodeUri } from '../../../shared/protocol/certificate-names.js';
import type { NodeId } from '../../raft/types.js';
import { type Refusal, refuse } from '../../transport/refusal.js';

/** Checks the certificate of a peer that claims to be node `id`, recorded at `address`. Returns any refusal. */
export function validateCertificate(
  tls: Tls | undefined,
  encryption: Encryption | undefined,
  id: NodeId,
  address: string,
): Refusal | undefined {
  if (encryption === undefined) {
    if (!tls?.isRequired) return undefined;
    return refuse('this node links with TLS only; give the other node --tls-cert, --tls-key and --tls-ca too');
  }
  const fault = certificateProblem(encryption, nodeUri(id), address);
  return fault === undefined ? undefined : refuse(fault);
}

/** Returns why a certificate is not valid for any node at `address`, or undefined if it is valid. */
export const nodeCertificateProblem = (encryption: Encryption | undefined, address: string): string | undefined =>
  encryption && certificateProblem(encryption, NODE_PREFIX, address);

/** Describes what is wrong with a certificate. Both nodes log the text, so it names the node concerned. */
function certificateProblem({ certificate, fault }: Encryption, uri: string, address: string): string | undefined {
  const node = uri === NODE_PREFIX ? 'that node' : uri.replace(NODE_PREFIX, 'node ');
  if (certificate === undefined) return fault ? `the certificate of ${node} ${fault}` : `${node} shows no certificate`;
  if (!certificate.isOfNodes) return `the certificate of ${certificate.holder} is not signed by a CA for nodes`;
  const { host } = parseAddress(address);
  const nodeUris = certificate.uris.filter((certificateUri) => certificateUri.startsWith(NODE_PREFIX));
  const isExpectedHolder =
    nodeUris.length > 0 ? nodeUris.some((certificateUri) => matchesUri(certificateUri, uri)) : certificate.isFor(host);
  if (isExpectedHolder) return undefined;
  const expectedHolder = uri === NODE_PREFIX ? 'a node' : node;
  return `the certificate of ${certificate.holder} is not for ${expectedHolder} at ${host}`;
}

const matchesUri = (certificateUri: string, uri: string): boolean =>
  uri === NODE_PREFIX ? certificateUri.startsWith(uri) : certificateUri === uri;
