import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { run } from '../../src/cli/program.js';
import { freePort } from '../support/cluster.js';

afterEach(() => vi.restoreAllMocks());

/** Runs the command line in this process. */
async function distributed(
  args: string,
  env: Record<string, string> = {},
): Promise<{ code: number; stdout: string; stderr: string }> {
  const printed = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const)
    vi.spyOn(process[name], 'write').mockImplementation((text) => {
      printed[name] += String(text);
      return true;
    });
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  try {
    const code = await run(['node', 'distributed', ...args.split(' ').filter((word) => word !== '')]);
    return { code, ...printed };
  } finally {
    vi.restoreAllMocks();
    vi.unstubAllEnvs();
  }
}

describe('usage errors print one line and exit with 2', () => {
  it.each([
    ['frobnicate', /^distributed: unknown command 'frobnicate'; distributed --help lists the commands$/],
    ['incr a', /^distributed: unknown command 'incr'; to send a command: echo 'incr a' \| distributed cli$/],
    ['get', /^distributed: missing required argument 'key'$/],
    ['import --finish', /missing required argument 'source'; .* --without-source/],
    ['lock a', /^distributed: missing required argument 'command'$/],
    ['lock a --ttl 5ms -- true', /It should be a time from 1000ms to/],
    ['cli GET a', /^distributed: 'GET' is invalid\. The arguments are addresses; .*: echo 'GET …' \| distributed cli$/],
    ['start', /^distributed: unknown command 'start'; distributed up starts three nodes/],
    ['--ui', /^distributed: unknown option '--ui'; use distributed up --ui/],
    ['-p 8081', /^distributed: unknown option '-p'; use --port$/],
    ['up -p8081', /^distributed: unknown option '-p'; use --ports$/],
    ['--prot 1', /^distributed: unknown option '--prot' \(Did you mean --port\?\)$/],
    ['--port', /^distributed: option '--port <n>' argument missing$/],
    ['--port 65536', /'65536' is invalid\. It should be a whole number from 0 to 65535\.$/],
    ['--port 80.5', /It should be a whole number from 0 to 65535\.$/],
    ['--id 0', /It should be a whole number from 1 to 65535\.$/],
    ['--id 1e3', /It should be a whole number from 1 to 65535\.$/],
    ['--store rust', /Allowed choices are wasm, js\.$/],
    ['--log-level loud', /Allowed choices are debug, info, warn, error\.$/],
    ['--request-timeout soon', /It should be a time from 10ms to 3600000ms, such as 500ms or 5s\.$/],
    ['--memory-limit lots', /It should be a size from 1MiB to 32GiB\.$/],
    ['--memory-limit 1KiB', /It should be a size from 1MiB to 32GiB\.$/],
    ['--snapshot-log-bytes 1', /It should be a size from 4KiB to 1024GiB\.$/],
    ['bench store --value-size 2GiB', /It should be a size from 1 byte to 1MiB\.$/],
    ['help frobnicate', /^distributed: unknown command 'frobnicate'; distributed --help lists the commands$/],
    ['--election 400', /It should be a range of milliseconds from 10 to 600000, such as 400-800 or 1s-2s\.$/],
    ['--election 800-400', /It should be a range of milliseconds/],
    ['--election 150-300', /^distributed: --election must begin at 200 or more, twice --heartbeat, not at 150$/],
    ['--host 0.0.0.0', /^distributed: --host 0\.0\.0\.0 can be reached from other machines.*--insecure/],
    ['--host 192.168.0.1', /--insecure/],
    ['--host [::1] --peers 2=[::1]:8080', /this node \(--id 1\)/],
    ['--host [::]', /^distributed: --host :: can be reached/],
    ['--host 127.0.0.1:8080', /It should be an address or a name alone; --port takes the port\.$/],
    ['--peers 1', /"1" is not id=host:port/],
    ['--peers 1=127.0.0.1', /"127\.0\.0\.1" is not an address; it should be host:port/],
    ['--peers 0=127.0.0.1:8080', /is not id=host:port/],
    ['--peers 1=127.0.0.1:8080,1=127.0.0.1:8081', /The id 1 is listed twice\.$/],
    ['--peers 1=127.0.0.1:8080,2=127.0.0.1:8080', /The address 127\.0\.0\.1:8080 is listed twice\.$/],
    [
      '--id 3 --peers 1=127.0.0.1:8080,2=127.0.0.1:8081',
      /^distributed: --peers lists all members; this node \(--id 3\) is not among them$/,
    ],
    [
      '--id 2 --peers 1=127.0.0.1:8080,2=127.0.0.1:8081',
      /^distributed: --peers says that node 2 is at 127\.0\.0\.1:8081, but --port is 8080$/,
    ],
    [
      'cli nowhere',
      /^distributed: 'nowhere' is invalid\. "nowhere" is not an address; it should be host:port, such as 127\.0\.0\.1:8080\.$/,
    ],
    ['lock a ls -d', /unknown option '-d'; put -- before the command to run$/],
    ['cli --port 8080', /unknown option '--port'; name the node with --at HOST:PORT$/],
    ['cli -p 8081', /unknown option '-p'; name the node with --at HOST:PORT$/],
    ['cli -h db1 -p8081', /unknown option '-h'; name the node with --at HOST:PORT$/],
    ['cluster status --port=8081', /unknown option '--port'; name the node with --at HOST:PORT$/],
    [
      'lock a -p 8081 -- ls',
      /unknown option '-p'; put -- before the command to run, or name the node with --at HOST:PORT$/,
    ],
    ['lock a ls -a', /unknown option '-a'; put -- before the command to run, or log in with/],
    ['set -h db1 k v', /unknown option '-h'; put -- .*, or name the node with --at HOST:PORT$/],
    ['cli --password=secret', /^distributed: unknown option '--password'; log in with --user NAME, [\w ]+$/],
    [
      'get k -a secret',
      /unknown option '-a'; put -- .*, or log in with --user NAME, and type the password or set \w+$/,
    ],
    ['get -p 8081 k', /unknown option '-p'; put -- .*, or name the node with --at HOST:PORT$/],
    ['set k -p9Xk', /unknown option '-p'; put -- before a key or value that begins with a dash, or .* HOST:PORT$/],
    ['set k -hello', /unknown option '-h'; put -- before a key or value .* HOST:PORT$/],
    ['set k -x1', /unknown option '-x1'; put -- before a key or value that begins with a dash$/],
    ['del a --b', /unknown option '--b'; put -- before a key or value/],
    ['export -tmp', /unknown option '-tmp'; put -- before a key or value/],
    ['cli -p x', /unknown option '-p'; name the node with --at HOST:PORT$/],
    ['status 127.0.0.1:0', /is not an address/],
    [
      '--data-dir=',
      /--data-dir <directory>' argument '' is invalid\. It should name a directory; the current one is a dot\.$/,
    ],
    ['up --data-dir=', /It should name a directory; the current one is a dot\.$/],
    ['up --ports 8080,8080', /A port is listed twice\.$/],
    ['up --ports 8080,8081', /A cluster of two stops when either node does; give one port, or three or more\.$/],
    ['up now', /too many arguments/],
    [
      '--peers 1=127.0.0.1:8080 --join 127.0.0.1:8081',
      /--peers creates a cluster, and --join joins an existing one; pass one of them$/,
    ],
    ['cluster remove', /missing required argument 'id'/],
    ['cluster add 0 127.0.0.1:8080', /It should be a whole number from 1 to 65535\.$/],
    ['cluster add 2 x', /"x" is not an address/],
    ['cluster add 2 0.0.0.0:8081', /^distributed: '0\.0\.0\.0:8081' is invalid\. 0\.0\.0\.0 stands for every address/],
    ['cluster add 2 ::1:8081', /such as \[::1\]:8081\.$/],
    ['cluster status --at ::1:8081', /such as \[::1\]:8081\.$/],
    ['cli ::1:29041', /such as \[::1\]:29041\.$/],
    ['status ::1:29041', /such as \[::1\]:29041\.$/],
    ['--join ::1:29041', /such as \[::1\]:29041\.$/],
    ['--peers 1=::1:8080,2=::1:8081', /such as \[::1\]:8080\.$/],
    ['bench cluster ::1:29041', /such as \[::1\]:29041\.$/],
    ['cluster memory-limit 33GiB', /It should be a size from 1MiB to 32GiB\.$/],
    ['cluster status --at 127.0.0.1', /"127\.0\.0\.1" is not an address/],
    ['bench store --only set,put', /"put" is none of set, get, delete, mixed, txn, encode\.$/],
    ['bench cluster --read-ratio 2', /It should be a number from 0 to 1\.$/],
  ])('%s', async (args, message) => {
    const { code, stdout, stderr } = await distributed(args);
    expect(code).toBe(2);
    expect(stdout).toBe('');
    expect(stderr).toMatch(/^[^\n]*\n$/);
    expect(stderr.trimEnd()).toMatch(message);
  });
});

describe('environment variables for flags', () => {
  it.each([
    ['DISTRIBUTED_PORT', 'x', /'x' from env 'DISTRIBUTED_PORT' is invalid/],
    ['DISTRIBUTED_ID', 'x', /'DISTRIBUTED_ID' is invalid/],
    ['DISTRIBUTED_HOST', '0.0.0.0', /--host 0\.0\.0\.0 can be reached/],
    ['DISTRIBUTED_PEERS', '2=127.0.0.1:8080', /this node \(--id 1\)/],
    ['DISTRIBUTED_JOIN', 'x', /'DISTRIBUTED_JOIN' is invalid.*"x" is not an address/],
    ['DISTRIBUTED_FIRST_NODE', 'x', /'DISTRIBUTED_FIRST_NODE' is invalid/],
    ['DISTRIBUTED_AT', 'x', /'DISTRIBUTED_AT' is invalid/, 'cluster status'],
    ['DISTRIBUTED_STORE', 'x', /'DISTRIBUTED_STORE' is invalid/],
    ['DISTRIBUTED_REQUEST_TIMEOUT', 'x', /'DISTRIBUTED_REQUEST_TIMEOUT' is invalid/],
    ['DISTRIBUTED_TRANSACTION_TIMEOUT', 'x', /'DISTRIBUTED_TRANSACTION_TIMEOUT' is invalid/],
    ['DISTRIBUTED_HEARTBEAT', 'x', /'DISTRIBUTED_HEARTBEAT' is invalid/],
    ['DISTRIBUTED_ELECTION', 'x', /'DISTRIBUTED_ELECTION' is invalid/],
    ['DISTRIBUTED_MEMORY_LIMIT', 'x', /'DISTRIBUTED_MEMORY_LIMIT' is invalid/],
    ['DISTRIBUTED_SNAPSHOT_LOG_BYTES', 'x', /'DISTRIBUTED_SNAPSHOT_LOG_BYTES' is invalid/],
    ['DISTRIBUTED_LOG_LEVEL', 'x', /'DISTRIBUTED_LOG_LEVEL' is invalid/],
    ['DISTRIBUTED_PORTS', 'x', /'DISTRIBUTED_PORTS' is invalid/, 'up'],
    ['DISTRIBUTED_TIMEOUT', 'x', /'DISTRIBUTED_TIMEOUT' is invalid/, 'cli'],
    ['DISTRIBUTED_RECONNECT', 'x', /'DISTRIBUTED_RECONNECT' is invalid/, 'cli'],
  ])('an invalid %s is a usage error', async (name, value, message, command = '') => {
    const { code, stderr } = await distributed(command, { [name]: value });
    expect(code).toBe(2);
    expect(stderr).toMatch(message);
  });

  it('a node reads DISTRIBUTED_DATA_DIR and DISTRIBUTED_INSECURE', async () => {
    const env = { DISTRIBUTED_DATA_DIR: '/nowhere/at/all', DISTRIBUTED_INSECURE: '1', DISTRIBUTED_HOST: '0.0.0.0' };
    // The program reads the directory and listens. A node 2 without a cluster then stops.
    const { code, stderr } = await distributed('--id 2 --port 0', env);
    expect(code).toBe(1);
    expect(stderr).toMatch(
      /^distributed: node 2 has no data directory yet \(.*nowhere.at.all\).*--join .*--peers.*\n$/,
    );
  });

  it('a node refuses to start if --join names only the node itself', async () => {
    const port = await freePort();
    const { code, stderr } = await distributed(`--port ${port} --join 127.0.0.1:${port} --data-dir /nowhere/at/all`);
    expect(code).toBe(1);
    expect(stderr).toContain(`distributed: --join 127.0.0.1:${port} names only this node itself`);
  });

  it('a flag takes precedence over its variable', async () => {
    const { stderr } = await distributed('--id 7', { DISTRIBUTED_ID: 'x', DISTRIBUTED_PEERS: '2=127.0.0.1:8080' });
    expect(stderr).toMatch(/this node \(--id 7\)/);
  });

  it('the variables that Kubernetes sets for a service named "distributed" are ignored', async () => {
    const service = {
      DISTRIBUTED_PORT: 'tcp://10.96.0.17:8080',
      DISTRIBUTED_PORT_8080_TCP: 'tcp://10.96.0.17:8080',
      DISTRIBUTED_PORT_8080_TCP_ADDR: '10.96.0.17',
      DISTRIBUTED_SERVICE_HOST: '10.96.0.17',
      DISTRIBUTED_SERVICE_PORT: '8080',
    };
    // The error about these members shows node 1 with the default port; the program still reads its flags.
    const peers = { ...service, DISTRIBUTED_PEERS: '1=127.0.0.1:9' };
    expect((await distributed('', peers)).stderr).toMatch(/node 1 is at 127\.0\.0\.1:9, but --port is 8080$/m);
    for (const command of ['status 127.0.0.1:1', 'cli 127.0.0.1:1', 'cluster status --at 127.0.0.1:1'])
      expect(await distributed(command, service)).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(/no node answers: 127/),
      });
    expect((await distributed('--port tcp://10.96.0.17:8080')).code).toBe(2);
  });

  it('client commands ignore the variables that configure a node', async () => {
    const env = { DISTRIBUTED_PORT: 'x', DISTRIBUTED_ELECTION: 'x', DISTRIBUTED_STORE: 'x', DISTRIBUTED_INSECURE: 'x' };
    for (const command of ['status 127.0.0.1:1', 'cli 127.0.0.1:1', '--port 1 status 127.0.0.1:1'])
      expect(await distributed(command, env)).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(/no node answers: 127/),
      });
  });

  it('the variables also configure the nodes that `up` starts', async () => {
    const taken = createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    const { port } = taken.address() as AddressInfo;
    const up = (value: string) => distributed(`up --ports ${port}`, { DISTRIBUTED_ELECTION: value });
    expect(await up('x')).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/'DISTRIBUTED_ELECTION' is invalid/),
    });
    expect(await up('400-800')).toMatchObject({ code: 1, stderr: expect.stringMatching(/is in use/) });
    taken.close();
  });

  it('--peers overrides DISTRIBUTED_JOIN, and --join overrides DISTRIBUTED_PEERS', async () => {
    const peers = '1=127.0.0.1:9';
    const port = await freePort();
    const join = `127.0.0.1:${port}`;
    expect((await distributed(`--peers ${peers}`, { DISTRIBUTED_JOIN: join })).stderr).toMatch(/but --port is 8080$/m);
    const joining = await distributed(`--port ${port} --join ${join} --data-dir /nowhere`, {
      DISTRIBUTED_PEERS: peers,
    });
    expect(joining.stderr).toMatch(/names only this node itself/);
    expect((await distributed('', { DISTRIBUTED_JOIN: join, DISTRIBUTED_PEERS: peers })).stderr).toMatch(/pass one/);
  });

  it.each(['false', '0', 'No', ''])('a boolean flag is off if its variable is %j', async (no) => {
    const { code, stderr } = await distributed('--host 0.0.0.0', { DISTRIBUTED_INSECURE: no });
    expect(code).toBe(2);
    expect(stderr).toMatch(/--insecure/);
  });

  it('an unrecognized value in a boolean variable is rejected', async () => {
    const { code, stderr } = await distributed('--host 0.0.0.0', { DISTRIBUTED_INSECURE: 'banana' });
    expect(code).toBe(2);
    expect(stderr).toMatch(/^distributed: 'banana' from env 'DISTRIBUTED_INSECURE' is invalid\. [^\n]*\n$/);
  });

  it.each(['cli', 'status'])('%s takes a comma-separated list as an argument', async (command) => {
    const [first, second] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    expect(await distributed(`${command} ${first},${second}`)).toMatchObject({
      code: 1,
      stderr: `distributed: no node answers: ${first}: connection refused; ${second}: connection refused\n`,
    });
    expect(await distributed(`${command} redis://app:with,comma@${first}`)).toMatchObject({ code: 1 });
  });

  it.each(['cli', 'status'])('%s tries the members listed in DISTRIBUTED_PEERS', async (command) => {
    const peers = '1=127.0.0.1:1,2=127.0.0.1:2';
    const { code, stderr } = await distributed(command, { DISTRIBUTED_PEERS: peers });
    expect(code).toBe(1);
    expect(stderr).toBe(
      'distributed: no node answers: 127.0.0.1:1: connection refused; 127.0.0.1:2: connection refused\n',
    );
    expect(await distributed(command, { DISTRIBUTED_PEERS: 'x' })).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/'DISTRIBUTED_PEERS' is invalid/),
    });
  });
});

describe('--help', () => {
  it('begins with examples, followed by groups of commands and of options', async () => {
    const { stdout } = await distributed('--help');
    const sections = stdout.match(/^[A-Z][a-z ]+:\n {2}\S+/gm)!.map((section) => section.replace(/\s+/g, ' '));
    expect(sections.join('|')).toMatch(
      /^Examples: \S+\|Commands to get started: up(\|Commands[^|]+){3}\|Node options: --id\|/,
    );
    expect(sections).toContain('Security options: --etcd-common-name');
  });

  it('is the same as -h in a pipe, where a script may search it for a flag', async () => {
    expect(await distributed('-h')).toEqual(await distributed('--help'));
  });

  it('is cut to the examples and commands by -h on a terminal, but not for a command', async () => {
    const { isTTY } = process.stdout;
    onTestFinished(() => void Object.assign(process.stdout, { isTTY }));
    process.stdout.isTTY = true;
    const [start] = (await distributed('--help')).stdout.split('Node options:');
    const stdout = `${start}Use --help to list the options of a node too.\n`;
    expect(await distributed('-h')).toMatchObject({ code: 0, stdout, stderr: '' });
    expect(await distributed('up -h')).toEqual(await distributed('up --help'));
  });

  it('lists every command, variable and exit code', async () => {
    const { code, stdout, stderr } = await distributed('--help');
    expect(code).toBe(0);
    expect(stderr).toBe('');
    for (const word of ['up', 'cli', 'status', 'bench', '--data-dir', 'DISTRIBUTED_PORT', 'Exit codes', 'Examples'])
      expect(stdout).toContain(word);
  });

  it.each(['up', 'cli', 'status', 'bench store', 'bench cluster'])('explains %s', async (command) => {
    const { code, stdout } = await distributed(`${command} --help`);
    expect(code).toBe(0);
    expect(stdout).toMatch(/Examples:|Exit codes/);
  });

  it('is also what `help` prints', async () => {
    expect(await distributed('help')).toEqual(await distributed('--help'));
    expect(await distributed('help bench store')).toEqual(await distributed('bench store --help'));
  });

  it('names the defaults', async () => {
    const told = async (command: string) => (await distributed(`${command} --help`)).stdout.replace(/\s+/g, ' ');
    const node = await told('');
    for (const [name, value] of [
      ['--id', '1'],
      ['--port', '8080'],
      ['--request-timeout', '5s'],
      ['--transaction-timeout', '30s'],
      ['--store', '"wasm"'],
    ])
      expect(node).toMatch(new RegExp(`${name} [^)]*\\(.*?default: ${value}, env: `));
    for (const command of ['cli', 'status'])
      expect(await told(command)).toContain(
        'default: those in DISTRIBUTED_ADDRESSES or DISTRIBUTED_PEERS, else those that run on a data directory here, else 127.0.0.1:8080, 8081 and 8082',
      );
    expect(await told('up')).toMatch(/--data-dir [^(]*\(default: data\/up, .*--log-level [^(]*\(default: warn; /);
    const store = await told('bench store');
    for (const text of ['--keys <n> keys in the store (default: 200000,', '(default: 100)', '(default: 0.3)'])
      expect(store).toContain(text);
    const cluster = await told('bench cluster');
    for (const [name, value] of [
      ['clients', 100],
      ['pipeline', 1],
      ['read-ratio', 0],
      ['seconds', 5],
      ['value-size', 100],
    ])
      expect(cluster).toMatch(new RegExp(`--${name} <\\w+> [^(]*\\(default: ${value}\\)`));
  });

  it('fits a terminal of 100 columns', async () => {
    for (const command of [
      '',
      'up',
      'cli',
      'status',
      'cluster',
      'cluster add',
      'cluster transfer',
      'cluster memory-limit',
      'bench store',
      'bench cluster',
    ]) {
      const { stdout } = await distributed(`${command} --help`);
      for (const line of stdout.split('\n')) expect(line.length).toBeLessThanOrEqual(100);
    }
  });
});
