/** A continuous backup in a second implementation of S3, with separate identities for writing and reading. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Cluster, hangMs, Program, runProgram, until } from '../../support/cluster.js';
import { workplace } from './support.js';

const endpoint = 'http://127.0.0.1:8333';
const archive = 's3://bucket/prod';
const actionsOf = { admin: ['Admin'], writer: ['Write', 'List'], reader: ['Read', 'List'] };
const server =
  'weed server -dir=. -ip=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=128 -volume.max=30 ' +
  '-s3 -s3.port.iceberg=0 -s3.config=s3.json';
const as = (name: string) => ({
  env: { AWS_ENDPOINT_URL: endpoint, AWS_ACCESS_KEY_ID: name, AWS_SECRET_ACCESS_KEY: 'secret' },
});

it('the archive has each moment, also while SeaweedFS was down, and behind 1,000 other objects', async () => {
  const { cwd, start, run } = workplace();
  const identities = Object.entries(actionsOf).map(([name, actions]) => ({
    name,
    actions,
    credentials: [{ accessKey: name, secretKey: 'secret' }],
  }));
  writeFileSync(join(cwd, 's3.json'), JSON.stringify({ identities }));
  const weed = start(server.split(' '));
  const put = `curl -fsS -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u admin:secret -H x-amz-content-sha256:UNSIGNED-PAYLOAD`;
  await run(`${put} --retry 120 --retry-delay 1 --retry-all-errors ${endpoint}/bucket`);
  await run(`${put} '${endpoint}/bucket/prod/0-[1-1100]'`);
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const { address } = cluster.node(1);
  const db = connect(address, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  for (let n = 0; n < 40; n++) await db.bytes.set(`random/${n}`, randomBytes(500_000));
  const follower = new Program(
    `backup follow ${archive} --keep 1h --interval 2s --at ${address}`.split(' '),
    as('writer'),
  );
  onTestFinished(() => follower.signal('SIGKILL'));
  const catchUp = async (sinceMs = Date.now()) => {
    const metrics = () => sleep(500).then(() => db.command<Record<string, number>>('METRICS'));
    await until(
      'the archive is current',
      3 * hangMs,
      async () => 1_000 * (await metrics()).distributed_archived_timestamp_seconds! > sinceMs,
    );
  };
  const moments: string[] = [];
  const count = async () => {
    await db.increment('counter');
    await sleep(2_000);
    moments.push(new Date(Date.now() - 1_000).toISOString());
  };
  await catchUp().then(count);
  await catchUp();
  await weed.kill().then(count);
  start(server.split(' '));
  await count();
  await catchUp();
  for (const [at, moment] of moments.entries()) {
    const { stdout, stderr } = await runProgram(
      ['export', 'counter', '--from', archive, '--until', moment],
      as('reader'),
    );
    expect(stdout, stderr).toContain(`"value":"${at + 1}"`);
  }
});
