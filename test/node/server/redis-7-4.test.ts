/** Behaviour of Redis 7.4 that the recordings of Redis 7.0 cannot cover. Clients connect to a follower. */
import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { clusterWithUsers } from './users/support.js';

let client: SimClient;
beforeAll(async () => {
  client = (await clusterWithUsers()).admin;
});
beforeEach(async () => expect(await client.ask('FLUSHALL')).toBe('OK'));

const inScript = (command: string) => client.ask(`EVAL return(redis.pcall(unpack(ARGV))) 0 ${command}`);
const run = (source: string) => client.ask(`EVAL ${source.replaceAll(' ', '\t')} 0`);

describe('in a script', () => {
  it.each([
    ['BLPOP k 0', 'RPUSH k v'],
    ['BRPOP k 0', 'RPUSH k v'],
    ['BLMOVE k to LEFT LEFT 0', 'RPUSH k v'],
    ['BRPOPLPUSH k to 0', 'RPUSH k v'],
    ['BZPOPMIN k 0', 'ZADD k 1 v'],
    ['BZPOPMAX k 0', 'ZADD k 1 v'],
    ['XREAD BLOCK 0 STREAMS s 0', 'XADD s 1 f v'],
    ['XREADGROUP GROUP g c BLOCK 0 STREAMS s >', 'XADD s 1 f v'],
  ])('%s returns at once, and leaves no waiter', async (command, fill) => {
    await client.ask('XGROUP CREATE s g $ MKSTREAM');
    expect(await inScript(command)).toBe('(nil)');
    await client.ask(fill);
    expect(await inScript(command)).toContain('v');
  });

  it.each([
    'WAIT 2 0',
    'WAITAOF 1 2 0',
    'WAIT x 0',
    'WAITAOF 2 0 0',
  ])('%s gives the same reply as outside a script', async (command) => {
    expect(await inScript(command)).toBe(await client.ask(command));
  });

  it("os.clock advances with the script's work, and is the only member of os", async () => {
    const spin = 'local start, n = os.clock(), 0; while os.clock() - start < 0.001 do n = n + 1 end; return n';
    const first = await run(spin);
    expect(first).toMatch(/^\(integer\) \d{3,}$/);
    expect(await run('local names = {}; for name in pairs(os) do names[#names + 1] = name end; return names')).toBe(
      JSON.stringify(['"clock"']),
    );
    expect(await run('os.clock = 1')).toContain('readonly table');
  });
});

it('MODULE LIST is empty', async () => {
  expect(await client.ask('MODULE LIST')).toBe('[]');
  expect(await client.ask('MODULE LOAD x')).toContain('unknown subcommand');
});

it('CONFIG SET accepts the current value of every setting, and refuses to change a read-only setting', async () => {
  const flat = (JSON.parse((await client.ask('CONFIG GET *'))!) as string[]).map((quoted) => quoted.slice(1, -1));
  const pairs = flat.flatMap((name, at) => (at % 2 === 0 && flat[at + 1] ? `${name} ${flat[at + 1]}` : []));
  expect(pairs).toContain('maxmemory-policy noeviction');
  const inUnits = `proto-max-bulk-len ${Number(flat[flat.indexOf('proto-max-bulk-len') + 1]) / 1024 ** 2}MB`;
  for (const pair of [...pairs, 'APPENDONLY Yes', inUnits]) expect(await client.ask(`CONFIG SET ${pair}`)).toBe('OK');
  for (const pair of ['maxmemory-policy allkeys-lru', 'appendonly no', 'maxmemory 1kb', 'constructor 1'])
    expect(await client.ask(`CONFIG SET slowlog-max-len 7 ${pair}`)).toContain('CONFIG SET failed');
  expect(await client.ask('CONFIG GET slowlog-max-len')).toContain('128');
});
