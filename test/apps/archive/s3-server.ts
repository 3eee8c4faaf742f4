/** A real S3 server on loopback: `rclone serve s3`, with dummy keys and the bucket `bucket`. */
import { existsSync, mkdirSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { freePort, until } from '../../support/cluster.js';
import { Process } from '../../system/deploy/programs.js';

/** Where `.ci/packages full` puts it, since Debian's rclone is too old. */
const installed = join(homedir(), '.cache/distributed/rclone/bin/rclone');

/** The objects are files in `folder/bucket`. `env` leads a client there, and to no other place. */
export async function startS3(folder: string): Promise<{ env: Record<string, string>; stop(): Promise<void> }> {
  mkdirSync(join(folder, 'bucket'), { recursive: true });
  const address = `127.0.0.1:${await freePort()}`;
  const env = {
    AWS_ENDPOINT_URL: `http://${address}`,
    AWS_ACCESS_KEY_ID: 'dummy',
    AWS_SECRET_ACCESS_KEY: 'dummy-secret',
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  const words = ['serve', 's3', folder, '--addr', address, '--auth-key', 'dummy,dummy-secret', '--config', ''];
  const place = { cwd: folder, env: { PATH: process.env.PATH, HOME: folder, AWS_EC2_METADATA_DISABLED: 'true' } };
  const server = new Process([existsSync(installed) ? installed : 'rclone', ...words], place);
  await until('rclone listens', 60_000, () => server.code !== undefined || server.log.includes(`http://${address}`));
  if (server.code !== undefined)
    throw new Error(`this test needs rclone 1.65 or newer, which .ci/packages full installs: ${server.log}`);
  return { env, stop: () => server.kill() };
}
