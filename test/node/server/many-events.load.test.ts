/** Large scripts with all events on, on three real nodes. `FULL_SIZE=1` writes 100,000 keys, and then 500,000. */
import { readFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';
import { newestVersion } from '../../redis/server.js';
import { Cluster } from '../../support/cluster.js';

const isFullSize = process.env.FULL_SIZE === '1';
const heardKeys = isFullSize ? 100_000 : 5_000;
const memoryMiB = 1_024;
const container = `data:text/javascript,process.constrainedMemory = () => ${memoryMiB * 1024 ** 2}`;
const writing = (keys: number) => `EVAL "for i = 1, ${keys} do redis.call('set', 'key:' .. i, i) end return 1" 0`;

it("a large script's keyspace events are delivered without causing an election or exhausting a node's memory", async () => {
  const cluster = await Cluster.start({ nodeArgs: ['--import', container] });
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  const leader = await cluster.leader();
  const [writer, subscriber] = [await leader.connect(), new RespConnection(leader.port)];
  expect(await writer.ask('CONFIG SET notify-keyspace-events KEA')).toBe('OK');
  subscriber.send(request('PSUBSCRIBE', '__keyevent@*'));
  await subscriber.reply();
  const { term } = await leader.status();
  expect(await writer.ask(writing(heardKeys))).toBe('(integer) 1');
  let inOrder = 0;
  while (inOrder < heardKeys && (await subscriber.reply()).endsWith(`key:${inOrder + 1}\r\n`)) inOrder++;
  expect(inOrder).toBe(heardKeys);
  if (isFullSize) {
    expect(await writer.ask(writing(500_000))).toBe('(integer) 1');
    await subscriber.closed();
  }
  subscriber.close();
  expect((await cluster.settled()).map((status) => status.term)).toEqual([term, term, term]);
  const peaks = cluster.nodes.map(
    ({ pid }) => Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))![1]) >> 10,
  );
  console.log(`peaks of resident memory: ${peaks.join(', ')} MiB`);
  expect(Math.max(...peaks)).toBeLessThan(memoryMiB);
});
