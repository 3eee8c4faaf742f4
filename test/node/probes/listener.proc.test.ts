import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { Question } from '../../../src/node/probes/messages.js';
import { NodeLink } from '../../../src/node/probes/node-link.js';
import { ProbeServer } from '../../../src/node/probes/probes.js';
import {
  freePort,
  hangMs,
  NodePlace,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';

async function get(port: number, path: string, method = 'GET'): Promise<[number, string]> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method });
  return [response.status, await response.text()];
}

function folder(): string {
  const made = temporaryDirectory();
  onTestFinished(() => removeDirectory(made));
  return join(made, 'node');
}

async function open(): Promise<{ probes: ProbeServer; port: number }> {
  const port = await freePort();
  const probes = (await ProbeServer.open({ host: '127.0.0.1', port: 1, httpPort: port }))!;
  onTestFinished(() => probes.close());
  return { probes, port };
}

describe('the HTTP listener', () => {
  it("serves only the node's probes, and does not keep the node from stopping", async () => {
    const http = await freePort();
    const node = new NodePlace({
      id: 1,
      port: await freePort(),
      directory: folder(),
      args: ['--http-port', `${http}`],
    });
    onTestFinished(() => node.kill());
    await node.start();
    await until('it is ready', hangMs, async () => (await get(http, '/readyz'))[0] === 200 || undefined);
    expect(await get(http, '/livez?verbose')).toEqual([200, 'ok\n']);
    expect(await get(http, '/leaderz')).toEqual([200, 'ok\n']);
    expect(await get(http, '/readyz', 'HEAD')).toEqual([200, '']);
    expect((await get(http, '/readyz', 'POST'))[0]).toBe(405);
    expect((await get(http, '/'))[0]).toBe(404);
    expect((await node.terminate()).code).toBe(0);
  });

  it("answers while startup blocks the node's thread", async () => {
    const { probes, port } = await open();
    const done = new Int32Array(new SharedArrayBuffer(4));
    const prober = new Worker(
      `const { workerData: { port, done }, parentPort } = require('node:worker_threads');
      const get = (path) => fetch('http://127.0.0.1:' + port + path).then(async (r) => [r.status, await r.text()]);
      Promise.all([get('/livez'), get('/readyz')]).then((answers) => {
        parentPort.postMessage(answers);
        Atomics.store(done, 0, 1);
        Atomics.notify(done, 0);
      });`,
      { eval: true, workerData: { port, done } },
    );
    const answers = once(prober, 'message');
    await probes.watch(async () => {
      expect(Atomics.wait(done, 0, 0, 20_000)).toBe('ok');
      return { obstacle: 'some reason', leads: true, metrics: () => ({}) };
    });
    expect((await answers)[0]).toEqual([
      [200, 'ok\n'],
      [503, 'this node is starting\n'],
    ]);
    await prober.terminate();
    for (const path of ['/readyz', '/leaderz']) expect(await get(port, path)).toEqual([503, 'some reason\n']);
  });

  it('reports a follower as ready but not as the leader', async () => {
    const { probes, port } = await open();
    await probes.watch(async () => ({ obstacle: undefined, leads: false, metrics: () => ({}) }));
    await until('it is ready', hangMs, async () => (await get(port, '/readyz'))[0] === 200);
    expect(await get(port, '/leaderz')).toEqual([503, 'this node does not lead\n']);
  });

  it('closes the oldest of too many connections, and continues answering', async () => {
    const { port } = await open();
    const first = connect(port, '127.0.0.1').resume();
    await once(first, 'connect');
    const others = Array.from({ length: 16 }, () => connect(port, '127.0.0.1').resume());
    await once(first, 'close');
    expect(await get(port, '/livez')).toEqual([200, 'ok\n']);
    for (const socket of others) socket.destroy();
  });

  it('closes a connection with too many unanswered requests, and continues answering', async () => {
    const { port } = await open();
    const socket = connect(port, '127.0.0.1');
    const request = 'GET /metrics HTTP/1.1\r\nHost: a\r\n';
    socket.write(`${`${request}\r\n`.repeat(99)}${request}Connection: close\r\n\r\n`);
    const received = Buffer.concat(await socket.toArray()).toString();
    expect(received.split('HTTP/1.1').length - 1).toBeLessThanOrEqual(16);
    for (let i = 0; i < 40; i++) expect(await get(port, '/livez')).toEqual([200, 'ok\n']);
  });

  it('the node exits with an error that names the HTTP port if that port is in use', async () => {
    const port = await freePort();
    const other = createServer().listen(port, '127.0.0.1');
    onTestFinished(() => void other.close());
    const run = await runProgram(['--port', '0', '--data-dir', folder(), '--http-port', `${port}`]);
    expect(run.stderr).toBe(
      `distributed: port ${port} on 127.0.0.1 is in use by another process; choose another with --http-port\n`,
    );
    expect(run.code).toBe(1);
  });
});

it('if the node’s thread is unresponsive, readiness fails after 3 s, and liveness after 60 s except during startup', async () => {
  let now = 0;
  const timeOuts: (() => void)[] = [];
  const after = (_: number, call: () => void) => ({ cancel: () => {}, at: timeOuts.push(call) });
  const sent: Question[] = [];
  const link = new NodeLink({ clock: { monotonic: () => now }, timers: { after } }, (asked) => sent.push(asked));
  link.alive();
  now += 3_600_000;
  expect(link.alive()).toEqual({});
  link.receive({ type: 'starting', isStarting: false });
  link.alive();
  now += 59_000;
  expect(link.alive()).toEqual({});
  now += 1_000;
  expect(link.alive()).toEqual({ obstacle: 'this node has not answered for 60 s' });
  const ready = link.ask('ready');
  timeOuts[0]!();
  expect(await ready).toEqual({ obstacle: 'this node has not answered for 3 s' });
  expect(sent).toEqual(['alive', 'ready']);
  link.receive({ type: 'answer', answer: {} });
  expect(link.alive()).toEqual({});
});
