import { afterEach, describe, expect, it, vi } from 'vitest';
import {
  type Caller,
  detectInvocation,
  helpWithInvocation,
  invocationOf,
  noteCluster,
  noteFlags,
  withInvocation,
} from '../../src/apps/terminal/call.js';

const shell = '/usr/local/bin:/usr/bin';
const caller = {
  argv0: 'node',
  cwd: '/srv/app',
  path: shell,
  npmScript: undefined,
  exists: (path: string) => path === '/opt/npm/bin/distributed',
};

describe('the program name shown in messages', () => {
  it.each<[string, Partial<Caller> & Pick<Caller, 'script'>, string]>([
    [
      'npx in a clone',
      { script: '/srv/npm-cache/_npx/1a/node_modules/.bin/distributed', npmScript: 'npx' },
      'npx distributed',
    ],
    ['npx beside a local install', { script: '/srv/app/node_modules/.bin/distributed' }, 'npx distributed'],
    [
      'a package manager that links no files',
      { script: '/srv/app/node_modules/distributed/scripts/distributed.mjs' },
      'npx distributed',
    ],
    ['a global install', { script: '/opt/npm/bin/distributed', path: `${shell}:/opt/npm/bin` }, 'distributed'],
    ['a link that is not in the path', { script: '/opt/npm/bin/distributed' }, '/opt/npm/bin/distributed'],
    ['node', { script: '/srv/app/dist/cli/main.js' }, 'node dist/cli/main.js'],
    ['node, from elsewhere', { script: '/opt/db/dist/cli/main.js' }, 'node /opt/db/dist/cli/main.js'],
    ['another node', { script: '/srv/my db/main.js', argv0: '/opt/node' }, '/opt/node "/srv/my db/main.js"'],
    ['npm start', { script: '/srv/app/dist/cli/main.js', npmScript: 'start' }, 'npx distributed'],
  ])('%s', (_, given, call) => {
    expect(invocationOf({ ...caller, ...given })).toBe(call);
  });
});

describe('commands in messages', () => {
  const { argv, channel } = process;
  const setChannel = (value: unknown) => Object.defineProperty(process, 'channel', { value, configurable: true });
  // Later files of this worker share the module, and expect the plain name.
  afterEach(() => {
    process.argv = ['node', 'distributed'];
    setChannel(undefined);
    detectInvocation();
    noteCluster([]);
    noteFlags({});
    setChannel(channel);
    process.argv = argv;
    vi.restoreAllMocks();
    expect(withInvocation('distributed cluster status')).toBe('distributed cluster status');
  });

  it('include --at unless a node has a default address', () => {
    const text = 'raise it with: distributed cluster memory-limit SIZE, or delete keys';
    noteCluster(['127.0.0.1:9001', '[::1]:9002']);
    expect(withInvocation(text)).toContain(' cluster memory-limit --at "127.0.0.1:9001,[::1]:9002" SIZE, or');
    expect(withInvocation('see: distributed status; raise')).toContain(
      ' status --at "127.0.0.1:9001,[::1]:9002"; raise',
    );
    // A supervisor passes on what a node has completed already.
    expect(withInvocation(withInvocation(text))).toBe(withInvocation(text));
    noteCluster(['127.0.0.1:8081']);
    expect(withInvocation(text)).toContain(' cluster memory-limit SIZE, or');
  });

  it('repeat the flags that reach the cluster, each once, and --db only where it exists', () => {
    noteFlags({ at: 'db:1', 'tls-ca': 'my $ca.pem', user: undefined, db: '2' });
    const flags = "--at db:1 --tls-ca 'my $ca.pem'";
    const undo = withInvocation('run: distributed history revert a/ 5');
    expect(undo).toBe(`run: distributed history revert ${flags} --db 2 a/ 5`);
    expect(withInvocation(undo)).toBe(undo);
    expect(withInvocation('distributed user add ann')).toBe(`distributed user add ${flags} ann`);
    expect(withInvocation('distributed status --at other:1')).toBe(
      "distributed status --at other:1 --tls-ca 'my $ca.pem'",
    );
    expect(withInvocation('distributed cert ca')).toBe('distributed cert ca');
  });

  it('use the program name that the user invoked, except under a supervisor', () => {
    const text = 'invite it with: distributed cluster add 4 10.0.0.4:8080';
    process.argv = ['node', '/srv/node_modules/.bin/distributed'];
    setChannel({});
    detectInvocation();
    expect(withInvocation(text)).toBe(text);
    setChannel(undefined);
    detectInvocation();
    setChannel(channel);
    expect(withInvocation(text)).toBe('invite it with: npx distributed cluster add 4 10.0.0.4:8080');
    expect(withInvocation('make one with: distributed cert ca')).toBe('make one with: npx distributed cert ca');
    for (const other of [
      'distributed: no node answers',
      'a distributed store',
      '/srv/distributed --id',
      'distributed/client',
    ])
      expect(withInvocation(other)).toBe(other);
    expect(helpWithInvocation('  distributed up        three nodes\n  distributed --id 2  one')).toBe(
      '  npx distributed up    three nodes\n  npx distributed --id 2  one',
    );
  });
});
