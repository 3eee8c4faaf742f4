/** The command `distributed cert`: creates a cluster's CA in a directory, and issues certificates there. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command } from 'commander';
import { CliError } from '../../apps/terminal/report.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { readCertAndKey } from '../../shared/env/tls/credentials.js';
import { clientUri, nodeUri } from '../../shared/protocol/certificate-names.js';
import { option } from '../flag.js';
import { withFiles } from '../tls.js';
import * as values from '../values.js';
import type { CertificateAndKey } from './certificates.js';

const certHelp = `
Examples:
  distributed cert ca
  distributed cert node 1 10.0.0.1 db1.example.com
  distributed cert client app

Copy ca.pem and a node's own two files to its machine, and never ca.key, which issues certificates. A company's
own certificates serve as well: each names the host of the node.`;

interface CertFlags {
  readonly dir: string;
  readonly days: number;
}

export function addCert(program: Command): void {
  const cert = program
    .command('cert')
    .summary('make certificates for a cluster')
    .description('Creates a certificate authority for a cluster, and issues certificates.')
    .addHelpText('after', certHelp);
  const dir = () => option('--dir <directory>', 'where the certificates are', values.directory).default('certs');
  const days = () => option('--days <n>', 'how long the certificate is valid', values.integer(1, 3_650)).default(365);
  const make = async ({ dir, days }: CertFlags, request: CertRequest): Promise<void> => {
    process.stdout.write(`${await makeCertificate(dir, days, request)}\n`);
  };
  cert
    .command('ca')
    .description('Creates the CA: ca.pem, and ca.key, which can issue certificates.')
    .addOption(dir())
    .action((flags: Omit<CertFlags, 'days'>) => make({ ...flags, days: 0 }, { kind: 'ca' }));
  cert
    .command('node')
    .description('Makes the certificate of a node.')
    .argument('<id>', 'number of the node (its --id)', values.integer(1, 65_535))
    .argument('<hosts...>', 'names and addresses at which clients and members reach the node', values.hosts)
    .addOption(dir())
    .addOption(days())
    .action((id: number, hosts: readonly string[], flags: CertFlags) => make(flags, { kind: 'node', id, hosts }));
  cert
    .command('client')
    .description('Makes the certificate of a client.')
    .argument('<name>', 'name of the client, and of its files', values.fileName)
    .addOption(dir())
    .addOption(days())
    .action((name: string, flags: CertFlags) => make(flags, { kind: 'client', name }));
}

type CertRequest =
  | { readonly kind: 'ca' }
  | { readonly kind: 'node'; readonly id: number; readonly hosts: readonly string[] }
  | { readonly kind: 'client'; readonly name: string };

/** The CA must outlive the certificates that it signs. */
const caDays = 3_650;

/** Makes a certificate and its key. Returns a line for the user. */
async function makeCertificate(directory: string, days: number, request: CertRequest): Promise<string> {
  const { issue, makeCa } = await import('./certificates.js');
  if (request.kind === 'ca') {
    save(directory, 'ca', await makeCa('Distributed', caDays));
    return `wrote ${join(directory, 'ca.pem')}, which every node and client needs, and ca.key, which signs: keep it safe`;
  }
  const issuer = loadCa(directory);
  const [name, holder, names] =
    request.kind === 'node'
      ? [`node-${request.id}`, `node ${request.id}`, [nodeUri(request.id), ...request.hosts]]
      : [request.name, request.name, [clientUri(request.name)]];
  save(directory, name, await issue(issuer, { name: holder, names, days }));
  const [ca, cert, key] = ['ca.pem', `${name}.pem`, `${name}.key`].map((file) => join(directory, file));
  return `wrote ${cert} and ${key}; use them with: --tls-ca ${ca} --tls-cert ${cert} --tls-key ${key}`;
}

function loadCa(directory: string): CertificateAndKey {
  const [cert, key] = [join(directory, 'ca.pem'), join(directory, 'ca.key')];
  if (!existsSync(cert) || !existsSync(key))
    throw new CliError(`${directory} has no CA yet; make one with: distributed cert ca --dir ${shellWord(directory)}`);
  const caFiles = withFiles(() => readCertAndKey({ cert, key }));
  const privateKey = createPrivateKey(caFiles.key);
  if (privateKey.asymmetricKeyDetails?.namedCurve !== 'prime256v1')
    throw new CliError(`${key} is not a P-256 key; issue certificates with the tool that made it`);
  return {
    cert: `${new X509Certificate(caFiles.cert)}`,
    key: `${privateKey.export({ type: 'pkcs8', format: 'pem' })}`,
  };
}

/** Writes both files, but never overwrites: a certificate may be in use, and a lost CA key cannot be recovered. */
function save(directory: string, name: string, { cert, key }: CertificateAndKey): void {
  const files = [join(directory, `${name}.key`), join(directory, `${name}.pem`)] as const;
  const existingFile = files.find((file) => existsSync(file));
  // Suggest --dir only for a new CA: another directory would have no CA to sign with.
  const otherDirHint = name === 'ca' ? ', or name another directory with --dir' : '';
  if (existingFile) throw new CliError(`${existingFile} exists already; move it away first${otherDirHint}`);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  writeFileSync(files[0], key, { flag: 'wx', mode: 0o600 });
  writeFileSync(files[1], cert, { flag: 'wx' });
}
