/** The Dockerfile, the compose file and the systemd unit, as far as they can be checked without a container engine. */
import { cpSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { freePort, temporaryDirectory, until } from '../../support/cluster.js';
import { read, root } from '../../support/sources.js';
import { startProxy } from './haproxy.js';
import { documented, find, installProgram, networkOf, Process, pathWith, shell } from './programs.js';

interface Stage {
  /** The directory that stands for `/`. */
  readonly top: string;
  readonly env: Record<string, string>;
  cwd: string;
  user?: string;
  entrypoint?: readonly string[];
}

const folder = temporaryDirectory();
const stages = new Map<string, Stage>();
const containers: Process[] = [];
let image: Stage;

afterAll(() => Promise.all(containers.map((one) => one.kill())));

const inStage = ({ top, cwd }: Stage, path: string): string => join(path.startsWith('/') ? top : cwd, path);

function copy(stage: Stage, words: readonly string[]): void {
  const from = stages.get(/^--from=(.*)/.exec(words[0]!)?.[1] ?? '');
  const target = words.at(-1)!;
  for (const source of words.slice(from ? 1 : 0, -1)) {
    const to = inStage(stage, target.endsWith('/') ? target + basename(source) : target);
    cpSync(join(from?.top ?? root, source), to, { recursive: true, verbatimSymlinks: true });
  }
}

/** Absolute paths lead into the stage's directory, and the image's user is the one that runs the test. */
async function runStep(stage: Stage, script: string): Promise<void> {
  const { uid, gid } = userInfo();
  // npm needs this machine's settings, but not those of the script that runs the test.
  const inherited = Object.entries(process.env).filter(([name]) => !/^(npm_|INIT_CWD$|NODE_ENV$)/.test(name));
  const local = script.replaceAll(' /', ` ${stage.top}/`).replace('node:node', `${uid}:${gid}`);
  await shell(local, { cwd: stage.cwd, env: { ...Object.fromEntries(inherited), PATH: pathWith(), ...stage.env } });
}

async function build(dockerfile: string): Promise<Stage> {
  let stage!: Stage;
  for (const [, instruction, rest = ''] of dockerfile.replaceAll('\\\n', '').matchAll(/^([A-Z]+) (.*)$/gm)) {
    const words = rest.split(' ');
    if (instruction === 'FROM') {
      const top = join(folder, `stage-${stages.size}`);
      mkdirSync(join(top, 'usr/local/bin'), { recursive: true });
      stage = { top, cwd: top, env: {} };
      stages.set(/ AS (\w+)$/.exec(rest)?.[1] ?? 'image', stage);
    } else if (instruction === 'WORKDIR') {
      stage.cwd = inStage(stage, rest);
      mkdirSync(stage.cwd, { recursive: true });
    } else if (instruction === 'COPY') copy(stage, words);
    else if (instruction === 'RUN') await runStep(stage, rest);
    else if (instruction === 'ENV') Object.assign(stage.env, Object.fromEntries([rest.split('=')]));
    else if (instruction === 'USER') stage.user = rest;
    else if (instruction === 'ENTRYPOINT') stage.entrypoint = JSON.parse(rest);
    else expect(['VOLUME', 'EXPOSE']).toContain(instruction);
  }
  return stage;
}

interface Compose {
  readonly services: Readonly<Record<string, ComposeService>>;
  readonly secrets: Readonly<Record<string, { readonly file: string }>>;
}

interface ComposeService {
  readonly command: readonly string[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly healthcheck: { readonly test: readonly string[] };
  readonly secrets: readonly { readonly source: string }[];
  readonly volumes: readonly { readonly source: string; readonly target: string }[];
}

/** Starts a service from the image. Returns a function that runs a command in its container. */
function startService({ services, secrets }: Compose, name: string, address: string, ports: readonly number[]) {
  const { command, volumes, secrets: own } = services[name]!;
  const [cwd, secretsFolder] = [join(folder, volumes[0]!.source), join(folder, `${name}-secrets`)];
  mkdirSync(cwd);
  for (const { source } of own) cpSync(secrets[source]!.file, join(secretsFolder, source));
  const local = (word: string): string =>
    word
      .replace(/\b(8080|9091)\b/g, (port) => String(ports[port === '8080' ? 0 : 1]))
      .replace(volumes[0]!.target, cwd)
      .replace('/run/secrets', secretsFolder);
  const env = {
    ...Object.fromEntries(Object.entries(image.env).map(([name, value]) => [name, local(value)])),
    ...networkOf(address, join(folder, 'hosts')),
    DISTRIBUTED_PORT: String(ports[0]),
    PATH: pathWith(join(image.top, 'usr/local/bin')),
  };
  const exec = (words: readonly string[], input = '') => new Process(words.map(local), { cwd, env }, input);
  containers.push(exec([...image.entrypoint!, ...command]));
  return exec;
}

describe('deploy/', () => {
  it.each([
    'distributed',
    'distributed-backup',
  ])('has a unit %s that systemd accepts without a warning', async (name) => {
    const words = [find('systemd-analyze'), 'verify', join(root, `deploy/${name}.service`)];
    const verify = new Process(words, { cwd: folder, env: { PATH: pathWith() } });
    expect({ code: await verify.exited, log: verify.log }).toEqual({ code: 0, log: '' });
  });

  it.each([
    ['archive.recipients', 'age1key', '"--recipient=age1key"'],
    ['extraArgs', '--read=lease', '"--read=lease"'],
    ['caches', 'pages/', '"--cache=pages/"'],
    ['imagePullSecrets', 'pull', '{"name":"pull"}'],
  ])('has a chart that treats a single value of %s as a one-element list', async (name, value, rendered) => {
    const command = `'${find('helm')}' template db deploy/helm --set image=x,archive.location=s3://b/p`;
    const render = (given: string) =>
      shell(`${command} --set '${name}=${given}'`, { cwd: root, env: { PATH: pathWith(), HOME: folder } });
    expect(await render(value)).toContain(`- ${rendered}\n`);
    expect(await render(value)).toBe(await render(`{${value}}`));
  });

  it('has a Dockerfile whose steps run in an empty directory, and leave no compiler and no root user', async () => {
    image = await build(read('deploy/Dockerfile'));
    expect(image.user).toBe('1000:1000');
    const packages = readdirSync(inStage(image, '/opt/distributed/node_modules'));
    expect(packages.filter((name) => /^(commander|typescript|assemblyscript)$/.test(name))).toEqual(['commander']);
    expect(packages).toEqual(expect.arrayContaining(['@aws-sdk', 'age-encryption']));
  });

  it('has an image that serves the web page', async () => {
    const env = { ...image.env, PATH: pathWith(join(image.top, 'usr/local/bin')) };
    const ui = new Process([...image.entrypoint!, 'ui', '--at', `127.0.0.1:${await freePort()}`], { cwd: folder, env });
    containers.push(ui);
    await until('it prints its address', 240_000, () => ui.code !== undefined || ui.stdout.endsWith('\n'));
    expect(ui.log).toContain('web page at http:');
    expect(await (await fetch(/http:\S+/.exec(ui.stdout)![0])).text()).toContain('./page.js');
  });

  it('has a compose file whose three nodes become healthy, and serve their first user through the proxy', async () => {
    const place = { cwd: join(folder, 'clone'), env: { PATH: pathWith(join(folder, 'bin')), HOME: folder } };
    installProgram(join(folder, 'bin'));
    cpSync(join(root, 'deploy'), join(place.cwd, 'deploy'), { recursive: true });
    await shell(documented('Docker Compose')[0]!, place);
    const config = `'${find('docker-compose')}' -f deploy/compose.yaml config --format json`;
    const compose: Compose = JSON.parse(await shell(config, place));
    const names = Object.keys(compose.services).filter((name) => name !== 'proxy');
    expect(names).toHaveLength(3);
    const addressOf = (at: number) => `127.0.9.${201 + at}`;
    const hosts = Object.fromEntries(names.map((name, at) => [name, [addressOf(at)]]));
    writeFileSync(join(folder, 'hosts'), JSON.stringify(hosts));
    const ports = [await freePort(), await freePort()];
    const execs = names.map((name, at) => startService(compose, name, addressOf(at), ports));
    for (const [at, name] of names.entries())
      await until(`${name} is healthy`, 240_000, async () => {
        if ((await execs[at]!(compose.services[name]!.healthcheck.test.slice(1)).exited) === 0) return true;
        throw new Error(containers[at]!.log);
      });

    const add = execs[0]!(['distributed', 'user', 'add', 'app', '--keys', '', '--channels', ''], 'a password\n');
    expect(await add.exited, add.log).toBe(0);
    const login = { ...networkOf(addressOf(0), join(folder, 'hosts')), DISTRIBUTED_PASSWORD: 'a password' };
    const cli = documented('Docker Compose')[1]!.split('\n')[2]!.replace('8080', String(ports[0]));
    expect(await shell(cli, { ...place, env: { ...place.env, ...login } }, 'SET app:a b\n')).toBe('OK\n');

    expect(compose.services.proxy!.volumes[0]!.source).toBe(join(place.cwd, 'deploy/haproxy.cfg'));
    expect(compose.services.proxy!.environment).toEqual({ DISTRIBUTED_PROXY_HOST: '0.0.0.0' });
    const port = await freePort();
    const backends = names.map((_, at) => ({ address: `${addressOf(at)}:${ports[0]}`, httpPort: ports[1]! }));
    containers.push(await startProxy(folder, port, backends));
    const token = execs[0]!('distributed user token app'.split(' '));
    expect(await token.exited, token.log).toBe(0);
    const get = `redis-cli -u 'rediss://${token.stdout.trim()}@127.0.0.1:${port}' --cacert certs/ca.pem GET app:a`;
    expect(await until('the proxy serves', 60_000, () => shell(get, place))).toBe('b\n');
  });
});
