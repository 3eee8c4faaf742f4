/** Random commands give the same replies and the same state inside a transaction as outside it. */
import { expect, it } from 'vitest';
import { commandNamed, subcommandNamed } from '../../../../src/execution/commands/table/lookup.js';
import { quote } from '../../../../src/shared/base/quote.js';
import { redisLineCommands, worksInTransaction } from '../../../../src/shared/protocol/line-commands.js';
import { redisCommands } from '../../../../src/shared/protocol/redis-commands.js';
import { type Argument, argumentsIn } from '../../../../src/shared/protocol/redis-usage.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { Dice } from '../../../core/store/dice.js';
import { families } from '../../../redis/generators/families.js';
import { dataCommand } from '../../../redis/random-requests.js';
import { type Pipeline, pipelineOn } from './support.js';

type Args = readonly string[];

const rows = redisCommands
  .filter((row) => redisLineCommands.has(row.name) && worksInTransaction(row))
  .flatMap((row) => (row.subcommands.length > 0 ? row.subcommands.filter(({ keys }) => keys.length > 0) : [row]));
const key = (dice: Dice): string => dice.of('a', 'a', 'b', 'c', 'text', 'none');
/** No TTL ends during a case. */
const isTime = /seconds|unix-time|^ttl$/;

function argsOf(dice: Dice, argument: Argument): Args {
  const { name, type, token, isOptional, repeats, parts } = argument;
  if (isOptional && !dice.once(3)) return [];
  const one = (): Args => {
    if (type === 'oneof') return argsOf(dice, dice.of(...parts));
    if (type === 'block') return parts.flatMap((part) => argsOf(dice, part));
    if (type === 'pure-token') return [];
    if (type === 'key') return [key(dice)];
    if (isTime.test(name)) return [name.includes('unix') ? '9000000000000' : '9000000'];
    return [/^num/.test(name) ? '1' : dice.of('0', '1', '1', '2', '-1', 'm1', 'g')];
  };
  return [...(token ? [token] : []), ...one(), ...(repeats && dice.once(4) ? one() : [])];
}

function fromTable(dice: Dice): Args {
  const { name, usage } = dice.of(...rows);
  return [...name.split('|'), ...argumentsIn(usage).flatMap((argument) => argsOf(dice, argument))];
}

/** The kernel's own commands share the transaction with those of the executor. */
function fromKernel(dice: Dice): Args {
  const [one, other] = [key(dice), key(dice)];
  return dice.of<Args>(
    ['SET', one, '1', ...dice.of<Args>([], ['NX'], ['KEEPTTL'], ['EX', '9000000'], ['GET'], ['PXAT', '9000000000000'])],
    [dice.of('GET', 'DEL', 'INCR', 'PERSIST', 'TTL'), one],
    [dice.of('MGET', 'DEL', 'EXISTS'), one, other],
    ['EXPIRE', one, dice.of('0', '8000000')],
    ['CAS', one, '1', '2'],
    ['KEYS', ''],
    ['RANGE', 'a', 'z', 'VALUES'],
    ['MOVE', one, dice.of('0', '1', '2')],
    ['COPY', one, other, 'DB', dice.of('0', '1', '2'), 'REPLACE'],
  );
}

const nameOf = (args: Args): string | undefined => {
  const row = commandNamed(args[0]!);
  return (row?.subcommands.length ? subcommandNamed(args) : row)?.name;
};
/** SPOP makes the two states differ, and an idle time makes a claim depend on the clock. */
const isComparable = (args: Args): boolean => {
  const name = nameOf(args) ?? '';
  const minIdle = name === 'xclaim' || name === 'xautoclaim' ? args[4] : '0';
  const isShort =
    /expire(at)?$|etex$|^restore/.test(name) && args.slice(2, 4).some((arg) => /^[1-9]\d{0,3}$/.test(arg));
  const isTimed = minIdle !== '0' || isShort || args.some((arg) => /^idle$/i.test(arg));
  return rows.some((row) => row.name === name) && name !== 'spop' && !isTimed;
};

/** Hides what may differ: QUEUED, random picks, generated ids, revisions and times. */
function normalized(args: Args, reply: string): string {
  const name = nameOf(args) ?? '';
  if (reply.startsWith('ERR ')) return reply;
  if (/^([lr]push|xadd)$/.test(name)) return reply === '(nil)' ? reply : 'QUEUED';
  if (/scan$/.test(name)) return reply.replace(/^\["\d{10,}"/, '["cursor"');
  if (/rand|^dump$/.test(name)) return String(reply === '(nil)');
  const withoutIds = reply.replace(/\d{12,13}-\d+/g, 'id').replace(/^\{"revision":\d+/, '');
  if (/^xpending|^xinfo/.test(name)) return withoutIds.replace(/([,:])\d+(?=[,}])/g, '$1n');
  return /ttl|expiretime/.test(name) ? reply.replace(/\d{4,}/g, (time) => `1e${time.length}`) : withoutIds;
}

const contents: Readonly<Record<string, (key: string) => Args[]>> = {
  string: (key) => [['GET', key]],
  list: (key) => [['LRANGE', key, '0', '-1']],
  set: (key) => [['SORT_RO', key, 'ALPHA']],
  zset: (key) => [['ZRANGE', key, '0', '-1', 'WITHSCORES']],
  hash: (key) => [
    ['HGETALL', key],
    ['HTTL', key, 'FIELDS', '8', ...Array.from({ length: 6 }, (_, n) => `m${n}`), '0', '1'],
  ],
  stream: (key) => [
    ['XRANGE', key, '-', '+'],
    ['XINFO', 'GROUPS', key],
  ],
};

async function play(send: Pipeline, commands: readonly Args[]): Promise<string[]> {
  if (commands.length === 0) return [];
  const replies = await send(...commands.map((args) => args.map(quote).join(' ')));
  return replies.map((reply, at) => `${commands[at]!.join(' ').slice(0, 80)}: ${normalized(commands[at]!, reply)}`);
}

async function stateOf(send: Pipeline): Promise<string[]> {
  const state: string[] = [];
  for (const database of [0, 1, 2]) {
    const [, listed] = await send(`SELECT ${database}`, 'KEYS ""');
    for (const key of JSON.parse(listed!) as string[]) {
      const type = JSON.parse((await send(`TYPE ${quote(key)}`))[0]!);
      state.push(...(await play(send, [['TTL', key], ...contents[type]!(key)])));
    }
  }
  return state;
}

async function loneNode(): Promise<Pipeline> {
  const cluster = new SimCluster('equivalence', ['wasm']);
  cluster.startAll();
  await cluster.sleep(2_000);
  return pipelineOn(cluster.client(cluster.node(1), 'line'));
}

/** Compares this many random transactions, and returns the names of their commands. */
async function compare(cases: number): Promise<Set<string | undefined>> {
  const [inside, outside] = [await loneNode(), await loneNode()];
  const sent = new Set<string | undefined>();
  for (let seed = 1; seed <= cases; seed++) {
    const dice = new Dice(seed);
    const family = Object.values(families)[seed % Object.keys(families).length]!;
    const fromFamily = (): Args => {
      const [name, make] = dice.of(...Object.entries(family.commands));
      return [...name.split(' '), ...make(dice)];
    };
    const next = (): Args => {
      if (dice.once(4)) return fromKernel(dice);
      const args = dice.of(fromFamily, fromFamily, fromTable, fromTable, dataCommand)(dice);
      return isComparable(args) ? args : next();
    };
    const setUp = [['FLUSHALL'], ['SELECT', dice.of('0', '1')], ['SET', 'text', '1'], ...family.fill(dice)];
    const commands = dice.many(1, 30, next);
    const unblocked = commands.map(withShortTimeout);
    for (const send of [inside, outside]) await play(send, setUp);
    const expected = await play(outside, unblocked);
    const succeeding = unblocked.filter((_, at) => !expected[at]!.includes(': ERR '));
    const replies = await play(inside, [['BEGIN'], ...unblocked, ['ROLLBACK']]);
    expect(replies, `seed ${seed}`).toEqual(['BEGIN: OK', ...expected, 'ROLLBACK: OK']);
    // A command that fails has no effect outside a transaction, so the others alone must give the same state.
    expect((await play(inside, [['BEGIN'], ...succeeding, ['COMMIT']])).at(-1), `seed ${seed}`).toBe('COMMIT: OK');
    expect(await stateOf(inside), `seed ${seed}`).toEqual(await stateOf(outside));
    for (const args of commands) sent.add(nameOf(args));
  }
  return sent;
}

it('a sample of random commands behaves inside a transaction as outside it', async () => {
  expect((await compare(40)).size).toBeGreaterThan(rows.length / 2);
});

it('random commands of all types behave inside a transaction as outside it', { tags: ['slow'] }, async () => {
  const sent = await compare(Number(process.env.CASES ?? 400));
  expect(rows.map(({ name }) => name).filter((name) => !sent.has(name))).toEqual(['spop']);
});

/** Outside a transaction, a blocking command that finds nothing then replies after a millisecond. */
function withShortTimeout(args: Args): Args {
  if (/^xread/i.test(args[0]!)) return args.map((arg, at) => (/^block$/i.test(args[at - 1] ?? '') ? '1' : arg));
  return /^b[lrz]/i.test(args[0]!) && args.length > 1 ? args.with(/mpop$/i.test(args[0]!) ? 1 : -1, '0.001') : args;
}
