/** `watch` and `lock` while nodes and processes fail. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { Cluster, type NodePlace, Program, runProgram, until } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { childrenOf, isRunning, PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
let at: string;

beforeAll(async () => {
  cluster = await Cluster.start();
  at = cluster.nodes.map(({ address }) => address).join(',');
});
afterAll(() => cluster.stop());

function start(args: readonly string[], address = at): Program {
  const run = new Program(args, { env: { DISTRIBUTED_AT: address } });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

const prints = (run: Program, text: string) => until(`it prints ${text}`, 30_000, () => run.stdout.includes(text));
const set = async (key: string, value: string) =>
  expect(await runProgram(['set', key, value, '--at', at], { deadlineMs: 30_000 })).toMatchObject({ code: 0 });

async function restart(nodes: readonly NodePlace[]): Promise<void> {
  await Promise.all(nodes.map((node) => node.start()));
  await cluster.leader();
}

it('watch misses no change when its leader is killed, and reports an outage', async () => {
  const leader = await cluster.leader();
  await set('w/a', '1');
  const watch = start(['watch', 'w/', '--initial'], leader.address);
  await prints(watch, 'w/a');
  await leader.kill();
  await set('w/b', 'two\nlines');
  await prints(watch, 'w/b');
  for (const node of cluster.nodes) await node.kill();
  await until('it tells', 30_000, () => /; still trying\n/.test(watch.stderr));
  const [alone, ...others] = cluster.nodes;
  await alone!.start();
  // This command fails when a node has had no leader for 10 s, in which the watch tries that node many times.
  expect(await runProgram(['get', 'w/a', '--at', at])).toMatchObject({ code: 3 });
  expect(watch.stderr).not.toContain('connected again');
  expect((await runProgram(['cluster', 'status', '--at', at])).stdout).not.toContain('is active');
  await restart(others);
  await set('w/c', '3');
  await prints(watch, 'w/c');
  expect(watch.stdout.replace(/^\d+\t/gm, '')).toBe('set\tw/a\t1\nset\tw/b\t"two\\nlines"\nset\tw/c\t3\n');
  await until('it tells', 30_000, () => watch.stderr.endsWith('connected again\n'));
});

describe('lock', () => {
  /** Reports SIGTERM and goes on, beside a child that ignores it. */
  const stubborn = '(trap "" TERM; exec sleep 120) & trap "echo TERM" TERM; echo $$ $!; while :; do wait; done';

  async function hold(name: string, script = stubborn, ttl = '8s'): Promise<{ run: Program; pids: number[] }> {
    const run = start(['lock', name, '--ttl', ttl, '--', 'sh', '-c', script]);
    await prints(run, '\n');
    return { run, pids: run.stdout.split('\n')[0]!.split(' ').map(Number) };
  }

  /** Takes the lock, and finds none of these processes running at that moment. */
  async function expectNextHolderAlone(name: string, pids: readonly number[]): Promise<void> {
    const check = `for p in ${pids.join(' ')}; do grep -s ') [^ZX] ' /proc/$p/stat; done; echo alone`;
    const next = start(['lock', name, '--', 'sh', '-c', check]);
    await next.finish(30_000);
    expect(next.stdout).toBe('alone\n');
  }

  it.each([
    'SIGKILL',
    'SIGSTOP',
  ] as const)("if the lock process gets %s, the command's process group ends before the next holder starts", async (signal) => {
    const { run, pids } = await hold(signal);
    run.signal(signal);
    await expectNextHolderAlone(signal, pids);
    expect(run.stdout).toContain('TERM');
    run.signal('SIGCONT');
    expect((await run.finish()).code).toBe(signal === 'SIGSTOP' ? 123 : null);
  });

  it("kills the command's process group if the guard process is killed", async () => {
    const { run, pids } = await hold('guard', stubborn, '60s');
    // The command can print before the guard has reported its group. The guard passes on a signal only after that.
    run.signal('SIGTERM');
    await prints(run, 'TERM');
    process.kill(childrenOf(run.pid)[0]!, 'SIGKILL');
    await expectNextHolderAlone('guard', pids);
    expect((await run.finish()).code).toBe(125);
    expect(run.stderr).toContain('the command was killed');
  });

  it("ends the command's leftover processes before releasing the lock", async () => {
    const { run, pids } = await hold('left', 'trap "" TERM; sleep 120 & echo $!');
    await expectNextHolderAlone('left', pids);
    expect((await run.finish()).code).toBe(0);
  });

  it('ends the command if the lock is deleted', async () => {
    const { run, pids } = await hold('deleted');
    await exchange((await cluster.leader()).port, ['FLUSHALL\n']);
    expect((await run.finish()).code).toBe(123);
    expect(run.stderr).toMatch(/the lock "deleted" is lost: .*; the command was ended\n$/);
    await until('the group is gone', 5_000, () => !pids.some(isRunning));
  });

  it('keeps the lock beyond its TTL and through a failover, and passes on signals', async () => {
    const { run } = await hold('kept', 'trap "echo USR1" USR1; echo $$; while :; do sleep 0.1 & wait; done', '10s');
    const leader = await cluster.leader();
    await leader.kill();
    const waiter = start(['lock', 'kept', '--wait', '11s', '--', 'true']);
    expect((await waiter.finish(30_000)).code).toBe(124);
    await restart([leader]);
    run.signal('SIGUSR1');
    await until('the signal has arrived', 30_000, () => run.stdout.includes('USR1'));
    run.signal('SIGTERM');
    expect((await run.finish()).code).toBe(143);
  });

  it('ends the command if the cluster is gone', async () => {
    const { run, pids } = await hold('gone');
    for (const node of cluster.nodes) await node.kill();
    await until('the group is gone', 30_000, () => !pids.some(isRunning));
    await restart(cluster.nodes);
    expect((await run.finish()).code).toBe(123);
    expect(run.stdout).toContain('TERM');
  });

  it('lets the command read the terminal, and Ctrl-C interrupt it', async () => {
    const script = 'echo name?; read name; echo "hello $name"; sleep 120';
    const terminal = new PseudoTerminal(['lock', 'tty', '--at', at, '--', 'sh', '-c', script]);
    onTestFinished(() => terminal.kill());
    await terminal.shows('name?\n');
    terminal.type('Ada\n');
    await terminal.shows('hello Ada\n');
    terminal.type('\x03');
    expect(await terminal.exited).toBe(130);
  });
});
