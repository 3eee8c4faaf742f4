/**
 * Much data in real processes: a kill, a backup and its restore, and a member that rejoins with an empty directory.
 *
 * FULL_SIZE=1 takes 10 GiB on one node and 4 GiB on each of three, for which the machine needs about 20 GiB of memory
 * and 45 GB of disk. With it, DATA_MIB sets another size.
 */
import { randomBytes } from 'node:crypto';
import { rmSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import {
  Cluster,
  cpuMillis,
  type NodePlace,
  removeDirectory,
  residentBytes,
  runProgram,
  until,
} from '../../support/cluster.js';

const [MIB, GIB] = [1024 ** 2, 1024 ** 3];
const isFull = process.env.FULL_SIZE === '1';
const deadlineMs = isFull ? 1_800_000 : 120_000;
const args = ['--request-timeout', '60s', ...(isFull ? [] : ['--snapshot-log-bytes', '1MiB'])];

/** Stands for the number of a batch, in each of its keys and at both ends of each value. */
const mark = '@@@@@@@@';

/** Bytes that are built once, and differ from batch to batch only at the marks. */
class Template {
  readonly #bytes: Buffer;
  readonly #marks: number[];

  constructor(parts: readonly string[]) {
    const text = parts.join('');
    this.#bytes = Buffer.from(text);
    this.#marks = [...text.matchAll(new RegExp(mark, 'g'))].map(({ index }) => index);
  }

  /** Valid until the next call. */
  of(batch: number): Buffer {
    const digits = Buffer.from(String(batch).padStart(mark.length, '0'));
    for (const at of this.#marks) this.#bytes.set(digits, at);
    return this.#bytes;
  }
}

const newValue = (bytes: number): string => mark + randomBytes(bytes / 2 - mark.length).toString('hex') + mark;
const bulk = (text: string): string => `$${text.length}\r\n${text}\r\n`;
const array = (...texts: string[]): string => `*${texts.length}\r\n${texts.map(bulk).join('')}`;

const sizes = [...Array.from({ length: 700 }, (_, i) => 900 + 2 * (i % 150)), 100, 4_000, 20_000, 60_000, 150_000];
const strings = sizes.map((bytes, i) => [`s:${mark}:${i}`, newValue(bytes)] as const);
const elements = Array.from({ length: 40 }, () => newValue(1_000));
const fields = elements.map((_, i) => `f${i}`);
/** Bytes of values in a batch: about 1 MiB. */
const batchBytes = sizes.reduce((sum, bytes) => sum + bytes) + 2 * elements.join('').length;
/** Approximate bytes that the memory limit counts for each byte of values. */
const overhead = 1.17;

type Exchange = readonly [request: string, reply: string];
const sets = strings.map(([key, value]): Exchange => [array('SET', key, value), '+OK\r\n']);
const writes: Exchange[] = [
  ...sets,
  [array('RPUSH', `l:${mark}`, ...elements), `:${elements.length}\r\n`],
  [array('HSET', `h:${mark}`, ...fields.flatMap((field, i) => [field, elements[i]!])), `:${fields.length}\r\n`],
];
const reads: Exchange[] = [
  ...strings.map(([key, value]): Exchange => [array('GET', key), bulk(value)]),
  [array('LRANGE', `l:${mark}`, '0', '-1'), array(...elements)],
  [array('HMGET', `h:${mark}`, ...fields), array(...elements)],
];

/** Sends batch after batch on one connection, and compares every byte of the replies. */
async function exchange(node: NodePlace, exchanges: readonly Exchange[], batches: Iterable<number>): Promise<void> {
  const requests = new Template(exchanges.map(([request]) => request));
  const replies = new Template(exchanges.map(([, reply]) => reply));
  const socket = connect({ port: node.port, host: '127.0.0.1', noDelay: true }).on('error', () => {});
  const pieces: AsyncIterator<Buffer, undefined> = socket[Symbol.asyncIterator]();
  try {
    for (const batch of batches) {
      socket.write(requests.of(batch));
      for (let rest = replies.of(batch); rest.length > 0; ) {
        const { value: piece } = await pieces.next();
        if (!piece?.equals(rest.subarray(0, piece.length))) {
          const found = piece?.subarray(piece.findIndex((byte, at) => byte !== rest[at])).toString('latin1', 0, 200);
          throw new Error(`batch ${batch}: ${found ?? 'closed'}\n${node.run!.stderr.slice(-2_000)}`);
        }
        rest = rest.subarray(piece.length);
      }
    }
  } finally {
    socket.destroy();
  }
}

async function exchangeAll(node: NodePlace, exchanges: readonly Exchange[], count: number): Promise<void> {
  const batches = Array(count).keys();
  await Promise.all([1, 2, 3].map(() => exchange(node, exchanges, batches)));
}

async function succeeds(...words: string[]): Promise<void> {
  const { code, stderr } = await runProgram(words, { deadlineMs });
  expect(code, stderr).toBe(0);
}

/** Prints what the node's process has taken since it began. */
function report(what: string, { pid }: NodePlace, batches: number): void {
  if (!isFull) return;
  const bytes = batches * batchBytes;
  const memory = `RSS ${(residentBytes(pid) / bytes).toFixed(2)} times the ${(bytes / GIB).toFixed(2)} GiB of values`;
  const cpu = `${(cpuMillis(pid) / 1_000 / (bytes / GIB)).toFixed(1)} s of CPU for each GiB`;
  console.log(`${process.uptime().toFixed(0)} s, ${what}: ${memory}, ${cpu}`);
}

async function filled(size: number, fullMiB: number) {
  const mib = isFull ? Number(process.env.DATA_MIB ?? fullMiB) : 6;
  // The usual election timeout is part of the full test. Beside other tests, the machine itself causes elections.
  const cluster = await Cluster.start({ size, args, steady: size > 1 && !isFull });
  onTestFinished(() => cluster.stop(), deadlineMs);
  const leader = await cluster.leader();
  if (isFull) await succeeds('cluster', 'memory-limit', `${Math.ceil(1.05 * mib)}MiB`, '--at', leader.address);
  const batches = Math.ceil((mib * MIB) / (overhead * batchBytes));
  await exchangeAll(leader, writes, batches);
  report('filled', leader, batches);
  return { cluster, batches };
}

async function startAndCheck(what: string, node: NodePlace, batches: number): Promise<void> {
  await node.start(deadlineMs);
  const hasAll = async () => node.run!.exit ?? (await node.status()).keys === batches * writes.length;
  expect(await until('the node has all keys', deadlineMs, hasAll), node.run!.stderr).toBe(true);
  report(what, node, batches);
  await exchangeAll(node, reads, batches);
}

it('a node keeps a large data set through a kill, a backup and a restore', { timeout: 3 * deadlineMs }, async () => {
  const { cluster, batches } = await filled(1, 10_240);
  const node = cluster.node(1);
  await node.kill();
  await startAndCheck('started from snapshot and log', node, batches);
  const file = join(cluster.directory, 'all.backup');
  await succeeds('backup', 'save', file, '--at', node.address);
  report('read and saved', node, batches);
  await node.kill();
  removeDirectory(node.directory);
  await succeeds('backup', 'restore', file, '--data-dir', node.directory);
  rmSync(file);
  await startAndCheck('started from the restored snapshot', node, batches);
});

it('a member with a wiped data directory rejoins during writes, without causing an election', {
  timeout: 3 * deadlineMs,
}, async () => {
  const { cluster, batches } = await filled(3, 4_096);
  const leader = await cluster.leader();
  const { term } = await leader.status();
  const emptied = cluster.nodes.findLast((node) => node !== leader)!;
  await until('the leader has a snapshot', deadlineMs, () => leader.run!.stderr.includes('took a snapshot'));
  await emptied.kill();
  removeDirectory(emptied.directory);
  let isBack = false;
  function* untilBack(): Generator<number> {
    for (let n = 0; !isBack; n++) yield n % batches;
  }
  const rejoin = async (): Promise<void> => {
    await startAndCheck('rejoined', emptied, batches);
    await until('all vote', deadlineMs, async () => (await leader.status()).members.every(({ voter }) => voter));
    isBack = true;
  };
  await Promise.all([rejoin(), exchange(leader, sets.slice(0, 4), untilBack())]);
  expect(emptied.run!.stderr).toContain('loaded the snapshot');
  const statuses = await cluster.settled(deadlineMs);
  const { stateHash } = statuses[0]!;
  for (const status of statuses) expect(status).toMatchObject({ term, leader: leader.id, stateHash });
});
