#!/usr/bin/env node
/**
 * Measures long archives against an S3 server on loopback: the time of `backup restore` for 1,000 segments with 50 ms
 * for each request, and the peak memory of `backup list` for a million objects. It needs `npm run build`.
 *
 *     node tools/archive-bench.mjs [PROGRAM...]      default: dist/cli/main.js
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { BackupClient } from '../build/tools/sim/backup-client.js';
import { FeedClient } from '../build/tools/sim/feed-client.js';
import { keyOf } from '../dist/archive/names.js';
import { putBase, putSegment } from '../dist/archive/objects.js';
import { SimCluster } from '../dist/sim/cluster.js';

const segmentCount = 1_000;
const writesPerSegment = 10;
const listedCount = 1_000_000;
const pageSize = 1_000;
const rounds = 3;

/** Records the archive of a simulated cluster, and returns its objects by key. */
async function record() {
  const objects = new Map();
  const put = async (key, body) => {
    const pieces = [];
    for await (const piece of body) pieces.push(piece);
    objects.set(key, Buffer.concat(pieces));
  };
  const archive = { storage: { put }, keys: {} };
  const cluster = new SimCluster('archive', ['wasm']);
  cluster.startAll();
  const node = await cluster.leader();
  const parts = [];
  const feed = new FeedClient(cluster, node, { onMark: (mark, entries) => parts.push({ mark, entries }) });
  await cluster.until(() => parts.length > 0);
  const saver = new BackupClient(cluster, node);
  await cluster.until(() => saver.isOver);
  await putBase(archive, await saver.backup());
  const client = cluster.client(node);
  for (let [n, after] = [0, feed.answer.after]; n < segmentCount; n++) {
    for (let i = 0; i < writesPerSegment; i++) await client.ask(`SET key:${n}:${i} ${'v'.repeat(100)}`);
    await cluster.until(() => parts.some(({ entries }) => entries.length > 0));
    after = (await putSegment(archive, feed.answer.cluster, after, parts.splice(0))).last;
  }
  return objects;
}

/** `keyAt` gives the key at each position of the listing. */
async function serve({ count, keyAt, objects, delayMs }) {
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://bucket');
    const from = Number(searchParams.get('continuation-token'));
    const page = () => {
      const keys = Array.from({ length: Math.min(pageSize, count - from) }, (_, i) => keyAt(from + i));
      const item = (key) => `<Contents><Key>${key}</Key><Size>${objects?.get(key).length ?? 300}</Size></Contents>`;
      const next = `<IsTruncated>true</IsTruncated><NextContinuationToken>${from + pageSize}</NextContinuationToken>`;
      return `<ListBucketResult>${keys.map(item).join('')}${from + pageSize < count ? next : ''}</ListBucketResult>`;
    };
    const body = searchParams.has('list-type') ? page() : objects.get(pathname.slice('/bucket/'.length));
    setTimeout(() => response.end(body), delayMs);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return server.unref();
}

const reportUsage = `data:text/javascript,process.on('exit',()=>console.log('usage',JSON.stringify(process.resourceUsage())))`;

async function measure(program, args, server) {
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${server.address().port}`;
  const env = { AWS_ENDPOINT_URL, AWS_ACCESS_KEY_ID: 'dummy', AWS_SECRET_ACCESS_KEY: 'dummy' };
  const began = performance.now();
  const { stdout } = await promisify(execFile)(process.execPath, ['--import', reportUsage, program, ...args], { env });
  const seconds = (ms) => `${(ms / 1_000).toFixed(1)} s`;
  const { maxRSS, userCPUTime, systemCPUTime } = JSON.parse(/^usage (.*)/m.exec(stdout)[1]);
  const times = `${seconds(performance.now() - began)}, ${seconds((userCPUTime + systemCPUTime) / 1_000)} of CPU time`;
  console.log(`${program} backup ${args[1]}: ${times}, ${Math.round(maxRSS / 1024)} MiB`);
}

function listedKey(position) {
  const kind = position === 0 ? 'base' : 'segment';
  const dateMs = Date.UTC(2026, 0) + position * 10_000;
  return keyOf({ kind, cluster: 'a'.repeat(32), after: position - 1, last: position, dateMs }, false);
}

const objects = await record();
const keys = [...objects.keys()].sort();
const recorded = await serve({ count: keys.length, keyAt: (position) => keys[position], objects, delayMs: 50 });
const listed = await serve({ count: listedCount, keyAt: listedKey, delayMs: 0 });
const ownProgram = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url));
for (const program of process.argv.length > 2 ? process.argv.slice(2) : [ownProgram])
  for (let round = 0; round < rounds; round++) {
    const folder = mkdtempSync(join(tmpdir(), 'distributed-bench-'));
    await measure(program, ['backup', 'restore', 's3://bucket', '--data-dir', folder], recorded);
    rmSync(folder, { recursive: true });
    await measure(program, ['backup', 'list', 's3://bucket'], listed);
  }
