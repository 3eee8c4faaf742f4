import { spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { renameSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { connect as connectPlain, createServer, type Socket as NetSocket } from 'node:net';
import { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, createServer as createTlsServer, TLSSocket } from 'node:tls';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { type CertificateAndKey, makeCa } from '../../../src/cli/admin/certificates.js';
import { Client } from '../../../src/client/client.js';
import { Connection } from '../../../src/client/connection.js';
import { dial as dialAsClient } from '../../../src/client/tls.js';
import type { Encryption, Socket } from '../../../src/shared/env/env.js';
import { NameResolver, systemNames } from '../../../src/shared/env/names.js';
import { realNetwork } from '../../../src/shared/env/real-network.js';
import { RealSocket } from '../../../src/shared/env/real-socket.js';
import { whyClosed } from '../../../src/shared/env/reasons.js';
import { CredentialError, type CredentialFiles, Credentials } from '../../../src/shared/env/tls/credentials.js';
import { urisIn } from '../../../src/shared/env/tls/peer-certificate.js';
import { RealTls } from '../../../src/shared/env/tls/real-tls.js';
import { caBelow, certificateOf, everything, filesOf, issuer, tlsOf } from '../../support/certificates.js';

const own = await certificateOf(issuer, { name: 'server', names: ['127.0.0.1', 'distributed://node/1'] });
const closing: (() => void)[] = [];
afterEach(() => {
  for (const close of closing.splice(0)) close();
});

/** Listens, and goes on with TLS on each connection. */
async function listen(tls: RealTls) {
  const ready: Socket[] = [];
  const failures: string[] = [];
  const listener = await realNetwork(systemNames, tls).listen('127.0.0.1', 0, (socket) => {
    const first = (bytes: Uint8Array): void =>
      tls.accept(
        socket,
        bytes,
        (encrypted) => ready.push(encrypted),
        (why) => failures.push(why),
      );
    socket.on({ data: first, end: () => socket.destroy(), drain: () => {}, close: () => {} });
  });
  closing.push(() => listener.close());
  return { port: listener.port, ready, failures };
}

function dial(port: number, from?: CertificateAndKey): NetSocket {
  const socket = connect({ port, host: '127.0.0.1', ca: issuer.cert, ...from });
  socket.on('error', () => {});
  closing.push(() => socket.destroy());
  return socket;
}

async function until<T>(read: () => T | undefined): Promise<T> {
  const end = performance.now() + 20_000;
  for (let found = read(); performance.now() < end; found = read()) {
    if (found !== undefined) return found;
    await delay(2);
  }
  throw new Error(`not in time: ${read}`);
}

/** What the server learns of a client with this certificate. */
async function seenOf(from?: CertificateAndKey): Promise<Encryption> {
  const { port, ready } = await listen(tlsOf(issuer, own));
  dial(port, from);
  return (await until(() => ready[0])).encryption!;
}

describe('the certificate of a client', () => {
  it('exposes its names if a trusted CA signed it', async () => {
    const names = ['distributed://node/2', 'db.example.com', '10.0.0.2'];
    const { certificate, fault } = await seenOf(await certificateOf(issuer, { name: 'node 2', names }));
    expect([certificate!.holder, certificate!.uris, fault]).toEqual(['node 2', ['distributed://node/2'], undefined]);
    expect([certificate!.begins <= Date.now(), certificate!.expires > Date.now()]).toEqual([true, true]);
    const hosts = ['db.example.com', '10.0.0.2', 'example.com', '10.0.0.3', 'node 2'];
    expect(hosts.filter((host) => certificate!.isFor(host))).toEqual(['db.example.com', '10.0.0.2']);
  });

  it('does not identify a node if node certificates have a separate CA', async () => {
    const nodes = await makeCa('nodes', 1);
    const files = { ...filesOf(issuer, own), peerCa: filesOf(nodes, own).ca };
    const { port, ready } = await listen(new RealTls(new Credentials(files, () => {}), everything));
    for (const signer of [issuer, nodes]) dial(port, await certificateOf(signer, {}));
    await until(() => ready[1]);
    const seen = ready.map(({ encryption }) => [encryption!.fault, encryption!.certificate?.isOfNodes]);
    expect(seen.toSorted()).toEqual([
      [undefined, false],
      [undefined, true],
    ]);
  });

  it("identifies a node only if it has a valid signature chain to the nodes' CA", async () => {
    const nodes = await caBelow(undefined, 'nodes');
    const upper = await caBelow(nodes, 'upper');
    const lower = await caBelow(upper, 'lower');
    const files = { ...filesOf(issuer, own), peerCa: filesOf(nodes, own).ca };
    const { port, ready } = await listen(new RealTls(new Credentials(files, () => {}), everything));
    const isOfNodes = async (signer: CertificateAndKey, ...chain: readonly CertificateAndKey[]) => {
      const { cert, key } = await certificateOf(signer, {});
      dial(port, { cert: cert + chain.map((one) => one.cert).join(''), key });
      return (await until(() => ready.shift())).encryption!.certificate!.isOfNodes;
    };
    expect(await isOfNodes(upper, upper)).toBe(true);
    expect(await isOfNodes(lower, lower, upper, nodes)).toBe(true);
    expect(await isOfNodes(lower, upper, lower)).toBe(true);
    expect(await isOfNodes(issuer, nodes)).toBe(false);
    expect(await isOfNodes(issuer, await certificateOf(nodes, {}))).toBe(false);
    expect(await isOfNodes(issuer, issuer, lower, upper)).toBe(false);
  });

  it('is normally read without getPeerX509Certificate, which leaks memory in Node.js 20 and 22', async () => {
    const leaking = vi.spyOn(TLSSocket.prototype, 'getPeerX509Certificate');
    closing.push(() => leaking.mockRestore());
    await seenOf(own);
    const root = await caBelow(undefined, 'root');
    const upper = await caBelow(root, 'upper');
    const lower = await caBelow(upper, 'lower');
    const { cert, key } = await certificateOf(lower, {});
    expect((await seenOf({ key, cert: cert + lower.cert + upper.cert })).fault).toContain('not trusted');
    const files = { ...filesOf(root, own), peerCa: filesOf(issuer, own).ca };
    const { port, ready } = await listen(new RealTls(new Credentials(files, () => {}), everything));
    dial(port, { key, cert: cert + lower.cert + upper.cert });
    await until(() => ready[0]);
    expect(leaking).not.toHaveBeenCalled();
    // A chain that is out of order needs the call, but only once.
    for (let i = 0; i < 3; i++) dial(port, { key, cert: cert + upper.cert + lower.cert });
    await until(() => ready[3]);
    expect(leaking.mock.calls.length).toBeLessThanOrEqual(1);
    expect(ready.map(({ encryption }) => encryption!.certificate!.isOfNodes)).toEqual(Array(4).fill(false));
  });

  it('may be missing', async () => {
    expect(await seenOf()).toEqual({ certificate: undefined, fault: undefined });
  });

  it('is rejected if it has expired, or if an untrusted CA signed it', async () => {
    const expired = await certificateOf(issuer, { days: -0.001 });
    expect(await seenOf(expired)).toEqual({ certificate: undefined, fault: 'has expired' });
    const foreign = await certificateOf(await makeCa('the authority of the tests', 1), {});
    const fault = 'comes from an authority that is not trusted here';
    expect(await seenOf(foreign)).toEqual({ certificate: undefined, fault });
  });

  it.each([
    'TLSv1.2',
    'TLSv1.3',
  ] as const)('is checked again when its client comes back with %s', async (maxVersion) => {
    const { port, ready } = await listen(tlsOf(issuer, own));
    const options = { port, host: '127.0.0.1', ca: issuer.cert, maxVersion };
    let session: Buffer | undefined;
    const first = connect(options).on('session', (given) => {
      session = given;
    });
    closing.push(() => first.destroy());
    first.resume();
    (await until(() => ready[0])).write(Buffer.from('x'));
    await delay(50);
    const second = connect({ ...options, ...(session && { session }) });
    closing.push(() => second.destroy());
    await until(() => ready[1]);
    expect(second.isSessionReused()).toBe(false);
  });

  it('is accepted from an old and a new CA of the same name', async () => {
    const [old, next] = [await makeCa('same', 1), await makeCa('same', 1)];
    const { port, ready } = await listen(tlsOf({ ...old, cert: old.cert + next.cert }, own));
    dial(port, await certificateOf(old, {}));
    dial(port, await certificateOf(next, {}));
    await until(() => ready[1]);
    expect(ready.map(({ encryption }) => encryption?.fault)).toEqual([undefined, undefined]);
  });

  it('yields no URI that is merely embedded in another subject alternative name', () => {
    expect(urisIn('DNS:a, URI:b://c, IP Address:1.2.3.4, URI:d://e')).toEqual(['b://c', 'd://e']);
    expect(urisIn('DNS:"a, URI:distributed://node/1, \\"b", URI:c://d')).toEqual(['c://d']);
  });
});

describe('a handshake', () => {
  it('a failed or timed-out handshake is reported with its reason', async () => {
    const credentials = new Credentials(filesOf(issuer, own), () => {});
    const { port, failures } = await listen(new RealTls(credentials, everything, 100));
    const hello = Buffer.from([0x16, 3, 1, 0, 5, 1, 2, 3, 4, 5]);
    connectPlain(port, '127.0.0.1', function (this: NetSocket) {
      this.on('error', () => {}).write(hello);
    });
    expect(await until(() => failures[0])).toMatch(/^the TLS handshake failed: ERR_SSL_/);
    connectPlain(port, '127.0.0.1', function (this: NetSocket) {
      this.write(hello.subarray(0, 3));
    });
    expect(await until(() => failures[1])).toBe('no TLS handshake within 0.1 s');
  });

  it('is over as soon as the client ends its side', async () => {
    const { port, failures } = await listen(new RealTls(new Credentials(filesOf(issuer, own), () => {}), everything));
    connectPlain(port, '127.0.0.1', function (this: NetSocket) {
      this.on('error', () => {}).end(Buffer.from([0x16, 3, 1, 2, 0, 1]));
    });
    expect(await until(() => failures[0])).toBe('the client closed the connection');
  });

  it('is not delayed by other handshakes that stall', async () => {
    const { port, ready } = await listen(tlsOf(issuer, own));
    const stuck = Array.from({ length: 200 }, () => connectPlain(port, '127.0.0.1').on('error', () => {}));
    for (const socket of stuck) socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
    closing.push(() => {
      for (const socket of stuck) socket.destroy();
    });
    dial(port);
    await until(() => ready[0]);
  });

  it('a failed handshake is reported once per client, even if the client left before the handshake began', async () => {
    const credentials = new Credentials(filesOf(issuer, own), () => {});
    const { port, failures } = await listen(new RealTls(credentials, everything, 100));
    // While this process waits for the other one, the system accepts the connections.
    const program = `for (let i = 0; i < 9; i++) {
      const socket = require('node:net').connect(${port}, '127.0.0.1').on('error', () => {});
      socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]), () => socket.resetAndDestroy());
    }`;
    expect(spawnSync(process.execPath, ['-e', program]).status).toBe(0);
    await until(() => failures[8]);
    await delay(50);
    expect(failures).toHaveLength(9);
  });
});

describe('after the handshake', () => {
  /** A record of application data that no key decrypts. */
  const damaged = Buffer.concat([Buffer.from([0x17, 3, 3, 0, 32]), Buffer.alloc(32)]);
  const ignore = (): void => {};

  it('a damaged record closes the connection at a node', async () => {
    const { port, ready } = await listen(tlsOf(issuer, own));
    const raw = connectPlain({ port, host: '127.0.0.1', allowHalfOpen: true });
    const client = connect({ socket: raw, host: '127.0.0.1', ca: issuer.cert }).on('error', ignore);
    closing.push(() => client.destroy());
    let reason: Error | undefined;
    const close = (error?: Error): void => {
      reason = error;
    };
    (await until(() => ready[0])).on({ data: ignore, end: ignore, drain: ignore, close });
    raw.write(damaged);
    expect(await until(() => reason)).toMatchObject({ code: expect.stringMatching(/^ERR_SSL_/) });
  });

  it('a damaged record closes the connection of the client library', async () => {
    const server = createTlsServer(own);
    server.on('connection', (raw: NetSocket) => {
      closing.push(() => raw.destroy());
      server.once('secureConnection', (socket) => socket.on('error', ignore).once('data', () => raw.write(damaged)));
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    closing.push(() => server.close());
    const { port } = server.address() as { port: number };
    const connection = await Connection.open({ host: '127.0.0.1', port, tls: { ca: issuer.cert } }, 20_000);
    await expect(connection.exchange(Buffer.from('PING\n'), 20_000)).rejects.toThrow(/bad record mac/);
  });

  it('a client cannot renegotiate', async () => {
    const { port, ready } = await listen(tlsOf(issuer, own));
    const client = connect({ port, host: '127.0.0.1', ca: issuer.cert, maxVersion: 'TLSv1.2' }).resume();
    closing.push(() => client.destroy());
    await once(client, 'secureConnect');
    (await until(() => ready[0])).on({ data: ignore, end: ignore, drain: ignore, close: ignore });
    const outcome = await new Promise((resolve) => client.on('error', resolve).renegotiate({}, resolve));
    expect(outcome).toMatchObject({ code: 'ERR_SSL_NO_RENEGOTIATION' });
  });

  it("a socket reports its client's read progress, even during one long write", async () => {
    const { port, ready } = await listen(tlsOf(issuer, own));
    const client = dial(port);
    const socket = await until(() => ready[0]);
    closing.push(() => socket.destroy());
    socket.write(Buffer.alloc(48 << 20));
    const before = await until(() => socket.inFlight || undefined);
    client.on('data', () => socket.inFlight! < before && client.pause());
    await until(() => socket.inFlight! < before || undefined);
    expect(socket.queued).toBe(48 << 20);
  });
});

it('an encrypted socket copies the data before write returns, even after an empty write', () => {
  const written: Buffer[] = [];
  const ends: (() => void)[] = [];
  const stream = new Duplex({
    read() {},
    write(bytes: Buffer, _, done) {
      written.push(Buffer.from(bytes));
      ends.push(done);
    },
  });
  const socket = new RealSocket(stream as NetSocket, 'the other end', { certificate: undefined, fault: undefined });
  for (const fill of [1, 2]) socket.write(Buffer.alloc(20_000, fill));
  for (let ended = 0; ended < 2; ended++) ends[ended]!();
  expect(written.map(({ length }) => length)).toEqual([20_000, 20_000, 0]);
  const last = Buffer.alloc(20_000, 3);
  socket.write(last);
  last.fill(0);
  ends[2]!();
  expect(written[3]!.every((byte) => byte === 3)).toBe(true);
});

describe('a node that dials', () => {
  it("reports what is wrong with the peer's TLS setup", async () => {
    const foreign = await makeCa('foreign', 1);
    const { port } = await listen(tlsOf(foreign, await certificateOf(foreign, {})));
    const plain = createServer((socket) => socket.on('error', () => {}).end('ERR protocol\n'));
    await new Promise<void>((resolve) => plain.listen(0, '127.0.0.1', resolve));
    closing.push(() => plain.close());
    const network = realNetwork(systemNames, tlsOf(issuer, own));
    const reasonAt = (there: number): Promise<string> =>
      new Promise((resolve) => {
        const close = (error?: Error): void => resolve(whyClosed(error));
        network.dial('127.0.0.1', there, () => {}).on({ data: () => {}, end: () => {}, drain: () => {}, close });
      });
    expect(await reasonAt(port)).toBe('its certificate comes from an authority that is not trusted here');
    expect(await reasonAt((plain.address() as { port: number }).port)).toMatch(/^it does not speak TLS/);
  });
});

describe('a name with several addresses', () => {
  const addresses = [
    { address: '::1', family: 6 },
    { address: '127.0.0.1', family: 4 },
  ];
  const names = new NameResolver({ system: async () => addresses, servers: async () => addresses });

  it('a node dials the next address if the first refuses the connection', async () => {
    const tls = tlsOf(issuer, own);
    const { port } = await listen(tls);
    const dialled = await new Promise<Socket>((resolve, reject) => {
      const socket = realNetwork(names, tls).dial('several.test', port, () => resolve(socket));
      socket.on({ data: () => {}, end: () => {}, drain: () => {}, close: reject });
    });
    closing.push(() => dialled.destroy());
    expect(dialled.encryption?.certificate?.holder).toBe('server');
  });

  it('the client library dials the next address if the first refuses the connection', async () => {
    const { port } = await listen(tlsOf(issuer, own));
    const tls = { ca: issuer.cert, serverName: '127.0.0.1' };
    const { socket, opens } = dialAsClient({ host: 'several.test', port, tls }, { lookup: names.lookup });
    closing.push(() => socket.destroy());
    await new Promise((resolve, reject) => socket.once(opens, resolve).once('error', reject));
  });
});

describe('a client', () => {
  it('that trusts only an intermediate CA is told to add the root', async () => {
    const root = await caBelow(undefined, 'root');
    const between = await caBelow(root, 'between');
    const { port } = await listen(tlsOf(root, await certificateOf(between, { names: ['127.0.0.1'] })));
    const connecting = Client.connect({ host: '127.0.0.1', port, tls: { ca: between.cert } });
    await expect(connecting).rejects.toThrow('add the root to --tls-ca');
  });

  it('opens no connection if its certificate and key do not fit together', async () => {
    let connections = 0;
    const server = createServer(() => connections++);
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    closing.push(() => server.close());
    const { port } = server.address() as { port: number };
    const tls = { ca: issuer.cert, cert: own.cert, key: issuer.key };
    await expect(Client.connect({ host: '127.0.0.1', port, tls })).rejects.toThrow();
    await delay(50);
    expect(connections).toBe(0);
  });
});

describe('the files of a certificate', () => {
  function replace(path: string, text: string): void {
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
  }

  /** The name of the holder of the certificate that the server shows to a new client. */
  async function shownAt(port: number): Promise<string | undefined> {
    const socket = connect({ port, host: '127.0.0.1', rejectUnauthorized: false });
    closing.push(() => socket.destroy());
    return await new Promise((resolve, reject) => {
      socket.once('error', reject);
      socket.once('secureConnect', () => resolve(String(socket.getPeerCertificate().subject.CN)));
    });
  }

  it('are reloaded when they change, and the old ones stay in use while the new ones are invalid', async () => {
    const files = filesOf(issuer, own);
    const warnings: string[] = [];
    const credentials = new Credentials(files, (text) => warnings.push(text));
    const { port } = await listen(new RealTls(credentials, everything));
    expect(await shownAt(port)).toBe('server');
    const next = await certificateOf(issuer, { name: 'next' });
    const now = vi.spyOn(performance, 'now');
    let later = 0;
    const look = (): Promise<string | undefined> => {
      later += 2_000;
      now.mockReturnValue(1e9 + later);
      return shownAt(port);
    };
    replace(files.cert, next.cert);
    expect(await look()).toBe('server');
    expect(warnings).toEqual([expect.stringMatching(/is not the key of the certificate in .*stays in use$/)]);
    replace(files.key, next.key);
    await look();
    await vi.waitUntil(() => credentials.version === 2, 20_000);
    expect(await look()).toBe('next');
    expect(warnings).toHaveLength(1);
    now.mockRestore();
  });

  it('are reloaded even if their new modification time is in the past', async () => {
    const files = filesOf(issuer, own);
    utimesSync(files.cert, 1, 1);
    const credentials = new Credentials(files, () => {});
    await delay(20);
    writeFileSync(files.cert, own.cert);
    utimesSync(files.cert, 1, 1);
    vi.spyOn(performance, 'now').mockReturnValue(1e9);
    expect(credentials.current.cert).toBe(own.cert);
    await vi.waitUntil(() => credentials.version === 2, 20_000);
    vi.restoreAllMocks();
  });

  it('stay in use, with one warning, while their path is unreadable', async () => {
    const files = filesOf(issuer, own);
    const warnings: string[] = [];
    const credentials = new Credentials(files, (text) => warnings.push(text));
    const now = vi.spyOn(performance, 'now');
    closing.push(() => now.mockRestore());
    rmSync(files.cert);
    symlinkSync(files.cert, files.cert);
    for (const ms of [1e9, 2e9]) {
      now.mockReturnValue(ms);
      expect(credentials.current.cert).toBe(own.cert);
    }
    expect(warnings).toEqual([`cannot read ${files.cert}: ELOOP; the certificate read before stays in use`]);
    expect(() => new Credentials(files, () => {})).toThrow(CredentialError);
    replace(files.cert, own.cert);
    now.mockReturnValue(3e9);
    expect(credentials.current.cert).toBe(own.cert);
    await vi.waitUntil(() => credentials.version === 2, 20_000);
  });

  const otherType = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();

  it.each([
    ['key', 'empty', '', 'does not hold a private key'],
    ['key', 'of another type', otherType, 'is not the key of the certificate'],
    ['cert', 'empty', '', 'does not hold a certificate'],
    ['cert', 'cut off in its chain', own.cert + issuer.cert.slice(0, 200), 'does not hold a certificate'],
    ['ca', 'empty', '', 'does not hold CA certificates'],
    ['ca', 'cut off', issuer.cert.slice(0, 200), 'does not hold CA certificates'],
    ['ca', 'cut off in its second', own.cert + issuer.cert.slice(0, 200), 'does not hold CA certificates'],
  ] as const)('are not reloaded if the %s file is %s', (kind, _, text, message) => {
    const files = filesOf(issuer, own);
    const warnings: string[] = [];
    const credentials = new Credentials(files, (warning) => warnings.push(warning));
    const before = credentials.current;
    replace(files[kind], text);
    const now = vi.spyOn(performance, 'now').mockReturnValue(1e9);
    closing.push(() => now.mockRestore());
    expect(credentials.current === before).toBe(true);
    expect(warnings).toEqual([expect.stringContaining(`${files[kind]} ${message}`)]);
    expect(() => new Credentials(files, () => {})).toThrow(CredentialError);
  });

  it('may hold a byte order mark, CRLF, and a CA that is commented out', async () => {
    const old = await makeCa('an old authority', 1);
    const ca = `\ufeff${issuer.cert}${old.cert.replace(/^(?=.)/gm, '# ')}`.replaceAll('\n', '\r\n');
    const files = filesOf({ ...issuer, cert: ca }, own);
    const { nodeCas } = new Credentials({ ...files, peerCa: files.ca }, () => {}).current;
    expect(nodeCas!.map((one) => one.toString().trim())).toEqual([issuer.cert.trim()]);
  });

  it('are refused if two CAs lack a newline between them', async () => {
    const ca = (await makeCa('another authority', 1)).cert.trimEnd() + issuer.cert;
    expect(() => tlsOf({ ...issuer, cert: ca }, own)).toThrow('move it to the start of a line');
    expect(() => dialAsClient({ host: '127.0.0.1', port: 21_000, tls: { ca } })).toThrow('start of a line');
  });

  it.each<[string, (files: CredentialFiles) => CredentialFiles, RegExp]>([
    [
      'one is missing',
      (files) => ({ ...files, key: '/no/such.key' }),
      /^cannot read \/no\/such\.key: there is no such file$/,
    ],
    [
      'the certificate is a key',
      (files) => ({ ...files, cert: files.key }),
      /does not hold a certificate in PEM format$/,
    ],
    ['the key is a certificate', (files) => ({ ...files, key: files.cert }), /does not hold a private key/],
    ['the authorities are a key', (files) => ({ ...files, ca: files.key }), /does not hold CA certificates/],
  ])('are refused if %s', async (_, change, message) => {
    const files = change(filesOf(issuer, own));
    const open = (): Credentials => new Credentials(files, () => {});
    expect(open).toThrow(CredentialError);
    expect(open).toThrow(message);
  });
});
