/**
 * Passwords, certificates and CAs are exchanged while clients write, as docs/operating/security.md says. Each
 * write is there once, also those of clients that lost their connection and asked again.
 */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type CertificateAndKey, makeCa } from '../../../src/cli/admin/certificates.js';
import { sendAcl } from '../../../src/cli/admin/user.js';
import type { CredentialFiles } from '../../../src/shared/env/tls/credentials.js';
import { nodeUri } from '../../../src/shared/protocol/certificate-names.js';
import { certificateOf, filesOf, issuer } from '../../support/certificates.js';
import { Cluster, type NodePlace, until } from '../../support/cluster.js';
import { LineClient } from '../../support/line-client.js';

const workers = 4;
/** A client goes to the next node after this many writes, so that it logs in again and again. */
const stay = 20;

let cluster: Cluster;
let password = 'first';
let own: CredentialFiles;
const nodeFiles: CredentialFiles[] = [];
const added = Array.from({ length: workers }, () => 0);
const faults: string[] = [];
let isOver = false;
let running: Promise<unknown>;

const ofNode = (signer: CertificateAndKey, id: number): Promise<CertificateAndKey> =>
  certificateOf(signer, { name: `node ${id}`, names: ['127.0.0.1', 'localhost', nodeUri(id)] });

/** Adds 1 to a counter again and again, under one session. */
async function work(at: number): Promise<void> {
  let client: LineClient | undefined;
  let session: string | undefined;
  for (let turn = at; !isOver; ) {
    try {
      if (!client?.alive || added[at]! % stay === 0) {
        client?.close();
        client = await LineClient.connect(cluster.nodes[turn++ % 3]!.port);
        const reply = await client.ask(`AUTH app ${password}`);
        if (reply !== 'OK') faults.push(reply);
        session ??= (await client.ask('SESSION')).replace('(integer) ', '');
        await client.ask(`SESSION ${session}`);
      }
      const next = added[at]! + 1;
      const reply = await client.ask(`SEQ ${next} FROM ${next} INCR app:counter`);
      if (reply.startsWith('(integer) ')) added[at]!++;
      else client.close();
    } catch {
      client?.close();
    }
  }
  client?.close();
}

/** Waits until every client has written through each node since. */
async function goOn(): Promise<void> {
  const before = [...added];
  await until('all clients go on', 60_000, () => added.every((count, at) => count > before[at]! + 3 * stay));
  expect(faults).toEqual([]);
}

const admin = () => [
  { host: '127.0.0.1', port: cluster.node(1).port, tls: { ca: readFileSync(process.env.DISTRIBUTED_TLS_CA!) } },
];

beforeAll(async () => {
  own = filesOf(issuer, await certificateOf(issuer, { name: 'clients' }));
  Object.assign(process.env, {
    DISTRIBUTED_TLS_CERT: own.cert,
    DISTRIBUTED_TLS_KEY: own.key,
    DISTRIBUTED_TLS_CA: own.ca,
  });
  for (const id of [1, 2, 3]) nodeFiles.push(filesOf(issuer, await ofNode(issuer, id)));
  cluster = await Cluster.start({
    args: (id) => {
      const { cert, key, ca } = nodeFiles[id - 1]!;
      return ['--tls-cert', cert, '--tls-key', key, '--tls-ca', ca];
    },
  });
  await sendAcl(admin(), 'SETUSER', 'app', 'on', `>${password}`, '~app:*', '+@all', '-@admin');
  running = Promise.all(added.map((_, at) => work(at)));
  await goOn();
});
afterAll(async () => {
  isOver = true;
  await running;
  await cluster?.stop();
});

it('rotates a password under load, with the old and new passwords both valid for a while', async () => {
  await sendAcl(admin(), 'SETUSER', 'app', '>second');
  await goOn();
  password = 'second';
  await goOn();
  await sendAcl(admin(), 'SETUSER', 'app', '<first');
  await goOn();
  const late = await cluster.node(2).connect();
  expect(await late.ask('AUTH app first')).toMatch(/^ERR denied/);
  late.close();
});

/** The name of the CA that has signed the certificate which a node shows to new clients. */
function signerAt({ port }: NodePlace): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () => {
      resolve(socket.getPeerCertificate().issuer.CN);
      socket.destroy();
    });
    socket.once('error', reject);
  });
}

/** Nodes that die dial their peers again, and are dialled, with the files of now. */
async function restartEach(): Promise<void> {
  for (const node of cluster.nodes) {
    await node.kill();
    await node.start();
    await cluster.settled();
    await goOn();
  }
}

it('rotates the CA and all node and client certificates under load', async () => {
  const next = await makeCa('the next authority', 1);
  for (const { ca } of [...nodeFiles, own]) appendFileSync(ca, next.cert);
  await goOn();
  for (const [at, files] of nodeFiles.entries()) {
    const { cert, key } = await ofNode(next, at + 1);
    writeFileSync(files.cert, cert);
    writeFileSync(files.key, key);
    const shown = () => signerAt(cluster.nodes[at]!).then((name) => name === 'the next authority');
    await until('the node shows its new certificate', 20_000, shown);
    await goOn();
  }
  const { cert, key } = await certificateOf(next, { name: 'clients' });
  writeFileSync(own.cert, cert);
  writeFileSync(own.key, key);
  for (const { ca } of [...nodeFiles, own]) writeFileSync(ca, next.cert);
  await restartEach();
  const links = (await cluster.settled()).map(({ leader }) => leader);
  expect(new Set(links).size).toBe(1);
});

it('every write made during the rotations took effect exactly once', async () => {
  isOver = true;
  await running;
  const client = await cluster.node(1).connect();
  const sum = added.reduce((total, count) => total + count, 0);
  expect(await client.ask('GET app:counter')).toBe(`"${sum}"`);
  client.close();
});
