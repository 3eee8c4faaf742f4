/** Large histories on three real nodes: pages among a million versions, and a revert and a flush of 100,000 keys. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { Cluster } from '../../../support/cluster.js';

const batchKeys = 5_000;

async function started() {
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  const client = await (await cluster.leader()).connect();
  await client.ask('SET begun 1');
  const declarer = await (await cluster.leader()).connect();
  const request = { request: 'history', action: 'add', prefix: btoa('h/'), maxBytes: 2 ** 30 };
  expect(await declarer.ask(`@cluster ${JSON.stringify(request)}`)).toBe('{"done":true}');
  const revision = async (): Promise<number> => JSON.parse(await client.ask('ENTRY none')).revision;
  async function fill(keys: number, value: string): Promise<void> {
    for (let from = 0; from < keys; from += batchKeys) {
      const sets = Array.from({ length: batchKeys }, (_, i) => `SET h/${1e6 + from + i} ${value}`);
      expect(await client.ask(`ATOMIC ${sets.join(' ')}`)).toMatch(/^\{"revision"/);
    }
  }
  return { cluster, client, revision, fill };
}

it.each(['one key', 'many keys'])('every page is full among a million versions of %s', async (kind) => {
  const { client, revision, fill } = await started();
  const first = await revision();
  if (kind === 'many keys') await fill(1e6, 'v');
  else
    for (let n = 0; n < 200; n++)
      await Promise.all(Array.from({ length: batchKeys }, () => client.ask('INCR h/1500000')));
  const last = await revision();
  await client.ask('SET h/1500000 last');
  const middle = Math.floor((first + last) / 2);
  const [many, versions] = kind === 'many keys' ? [100, 2] : [1, 100];
  const pages = {
    'KEY h/1500000': versions,
    [`KEY h/1500000 BEFORE ${last + 1}`]: kind === 'many keys' ? 1 : 100,
    [`RANGE h/ h0 ${middle}`]: many,
    [`DIFF h/ h0 ${first}`]: many,
    [`DIFF h/ h0 ${last}`]: 1,
    [`CHANGES h/ h0 ${middle}`]: 100,
    [`CHANGES h/15 h/16 ${first}`]: 100,
    [`CHANGES h/1500000 "h/1500000\\u0000" ${first}`]: versions,
  };
  for (const [command, rows] of Object.entries(pages)) {
    const times: number[] = [];
    for (let round = 0; round < 5; round++) {
      const began = performance.now();
      const page = JSON.parse(await client.ask(`HISTORY ${command}`));
      times.push(performance.now() - began);
      expect(page.versions ?? page.entries ?? page.changes, command).toHaveLength(rows);
    }
    console.log(`HISTORY ${command}: ${Math.min(...times).toFixed(1)} ms`);
  }
});

it.each(['REVERT', 'FLUSHALL'])('%s of 100,000 keys fails no other request, and causes no election', async (verb) => {
  const { cluster, client, revision, fill } = await started();
  await fill(100_000, 'old'.repeat(30));
  const old = await revision();
  await fill(100_000, 'new'.repeat(30));
  const others = await Promise.all(cluster.nodes.map((node) => node.connect()));
  const { term } = await (await cluster.leader()).status();
  const began = performance.now();
  let [tookMs, longestMs] = [0, 0];
  const reply = client.ask(verb === 'REVERT' ? `REVERT h/1 h/2 ${old}` : verb).finally(() => {
    tookMs = Math.round(performance.now() - began);
  });
  for (; tookMs === 0; await sleep(10)) {
    const asked = performance.now();
    const lines = ['EXISTS h/1000000 h/1099999', 'SET h/other 1', 'HSET beside f 1'];
    const replies = await Promise.all(lines.map((line, i) => others[i]!.ask(line)));
    expect(replies).toEqual([expect.stringMatching(/^\(integer\) [02]$/), 'OK', expect.stringMatching(/^\(integer\)/)]);
    longestMs = Math.max(longestMs, Math.round(performance.now() - asked));
  }
  console.log(`${verb} of 100,000 keys: ${tookMs} ms; the longest wait was ${longestMs} ms`);
  expect(await reply).toBe(verb === 'REVERT' ? '(integer) 100000' : 'OK');
  expect((await (await cluster.leader()).status()).term).toBe(term);
  expect(new Set((await cluster.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
});
