/**
 * `node tools/redis-diff.mjs`: sends the same random commands to a real `redis-server` and to a node, in RESP2 and
 * RESP3, and compares the replies, and in half of the cases the events. A case with a difference is made as short as
 * possible and printed, in the format of cases/. The run ends with a table of the large sizes that it has reached.
 *
 *     node tools/redis-diff.mjs --commands 100000 --seed 1 --family lists,strings
 */
import { setTimeout } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { showDouble } from '../../src/execution/commands/numbers/scores.js';
import { showNumber } from '../../src/execution/lua/values.js';
import { Dice } from '../core/store/dice.js';
import { Cluster, freePort } from '../support/cluster.js';
import { escaped, longRequest, type Protocol, request, wordText } from './fixtures.js';
import { families } from './generators/families.js';
import type { Generator, Words } from './generators/generator.js';
import { largeFamilies } from './generators/large.js';
import { eventsStep, setsPastDate, withEvents } from './heard-events.js';
import { LargeSizes } from './large-sizes.js';
import { RespConnection } from './play.js';
import { familyCase, largeCase, pipelineCase, type RandomStep, randomCase, relays } from './random-requests.js';
import { withRedis } from './redis-server.js';
import { elementsOf, inAnyOrder } from './replies.js';
import { newestVersion } from './server.js';

/** The run ends after this many differences. */
const maxShown = 20;
/** A command that fills a collection has many thousand characters. */
const maxLine = 500;
/** A large case takes as long as hundreds of others, so the other families have this many for each. */
const casesPerLargeCase = 40;

type Family = Pick<Generator, 'comparisons'>;

interface Difference {
  readonly step: number;
  readonly expected: string;
  readonly got: string;
}

async function sendSplit(client: RespConnection, steps: readonly RandomStep[]): Promise<void> {
  const unsent: Uint8Array[] = [];
  for (const { words, splitAt = 0 } of steps) {
    const bytes = longRequest(words);
    const at = splitAt % bytes.length;
    if (splitAt > 0) {
      client.send(Buffer.concat([...unsent.splice(0), bytes.subarray(0, at)]));
      await setTimeout(2);
    }
    unsent.push(bytes.subarray(at));
  }
  client.send(Buffer.concat(unsent));
}

/** Rewrites the doubles that have the 17 digits of Redis 7.0. `newer-scores` compares their form with Redis 8. */
const withShortDoubles = (reply: string): string =>
  reply.replace(/(,|\$\d+\r\n)(-?\d{1,17}[.e][\de+-]{1,24})(?=\r\n)/g, (whole, mark: string, text: string) => {
    if (showNumber(Number(text), 17) !== text) return whole;
    const short = showDouble(Number(text));
    return mark === ',' ? `,${short}` : `$${short.length}\r\n${short}`;
  });

/** Plays cases to one server, on connections that are used again. */
class Player {
  readonly #port: number;
  readonly #shortensDoubles: boolean;
  #connections: Readonly<Record<'a' | 'b', RespConnection>>;

  constructor(port: number, shortensDoubles: boolean) {
    this.#port = port;
    this.#shortensDoubles = shortensDoubles;
    this.#connections = this.#connect();
  }

  #connect(): Readonly<Record<'a' | 'b', RespConnection>> {
    return { a: new RespConnection(this.#port), b: new RespConnection(this.#port) };
  }

  /** The replies of a case, up to the end of a connection. Commands that one client sends on end travel together. */
  async play(steps: readonly RandomStep[], protocol: Protocol): Promise<readonly string[]> {
    if (steps.at(-1) === eventsStep) return withEvents(this.#port, () => this.play(steps.slice(0, -1), protocol));
    for (const connection of Object.values(this.#connections)) {
      connection.send(Buffer.concat([request('RESET'), request('HELLO', String(protocol)), request('FLUSHALL')]));
      for (let i = 0; i < 3; i++) await connection.reply();
    }
    const replies: string[] = [];
    try {
      for (let at = 0; at < steps.length; ) {
        const { connection } = steps[at]!;
        let end = at;
        while (steps[end]?.connection === connection) end++;
        const client = this.#connections[connection];
        await sendSplit(client, steps.slice(at, end));
        for (; at < end; at++) replies.push(await client.reply());
      }
    } catch (error) {
      replies.push((error as Error).message);
      this.close();
      this.#connections = this.#connect();
    }
    return this.#shortensDoubles ? replies.map(withShortDoubles) : replies;
  }

  close(): void {
    for (const connection of Object.values(this.#connections)) connection.close();
  }
}

// ---- what is equal

/**
 * A node cuts off times to live of more than three hundred years. So dates from then on are not compared: in ms, and in
 * seconds, which are less than any date in ms.
 */
const isLate = (date: number): boolean => date >= 9e12 || (date >= 1e10 && date < 1e12);

/** Times and dates go on while the case is played. */
function isClose(expected: string, got: string): boolean {
  const [a, b] = [expected, got].map((reply) => Number(/^:(\d+)\r\n$/.exec(reply)?.[1]));
  if (isLate(b!) && a! >= b!) return true;
  return Math.abs(a! - b!) <= (a! > 1e6 ? 5_000 : 3);
}

/** What the commands of a case make differ by chance. */
interface Chance {
  readonly hasTimes: boolean;
  readonly hasListings: boolean;
}

function chanceIn(words: Words): Chance {
  const has = (pattern: RegExp) => words.some((word) => pattern.test(word));
  return { hasTimes: has(/^(p?ttl|p?expiretime)$/i), hasListings: has(/^(keys|scan)$/i) };
}

function isEqual(expected: string, got: string, chance: Chance): boolean {
  if (expected === got || (chance.hasListings && inAnyOrder(expected) === inAnyOrder(got))) return true;
  const [a, b] = [elementsOf(expected), elementsOf(got)];
  if (a.length === 0) return chance.hasTimes && isClose(expected, got);
  return a.length === b.length && a.every((element, i) => isEqual(element, b[i]!, chance));
}

/** The command that a script relays, or else the command itself. */
const relayed = (sent: Words): Words => (sent[0] === 'eval' && relays.includes(sent[1]!) ? sent.slice(3) : sent);

/** Asks the family of a command whether two replies are as good as equal. */
function isAlike(expected: string, got: string, sent: Words, family: Family | undefined): boolean {
  const words = relayed(sent);
  return family?.comparisons?.[words[0]?.toLowerCase() ?? '']?.(expected, got, words) ?? false;
}

async function differenceIn(
  steps: readonly RandomStep[],
  players: readonly [Player, Player],
  protocol: Protocol,
  family: Family | undefined,
  sizes?: LargeSizes,
): Promise<Difference | undefined> {
  const [expected, got] = await Promise.all(players.map((player) => player.play(steps, protocol)));
  // In the case of a family, order and counts stay exact for all other commands.
  const ofCase = family ? undefined : chanceIn(steps.flatMap(({ words }) => words));
  const isRight = (a: string, b: string, words: Words) =>
    isEqual(a, b, ofCase ?? chanceIn(words)) || isAlike(a, b, words, family);
  const note = (sent: Words, reply: string, isInMulti: boolean) =>
    sizes?.note({ words: relayed(sent), reply }, isInMulti, sent[0] === 'eval');
  let queued: Words[] = [];
  const step = expected!.findIndex((reply, i) => {
    const [{ words }, other] = [steps[i]!, got![i] ?? 'no reply'];
    if (words[0] === 'MULTI' && reply === '+OK\r\n') queued = [];
    if (reply === '+QUEUED\r\n') queued.push(words);
    else if (words[0] !== 'EXEC') note(words, reply, false);
    else for (const [j, one] of elementsOf(reply).entries()) note(queued[j]!, one, true);
    if (isRight(reply, other, words)) return false;
    const [a, b] = [elementsOf(reply), elementsOf(other)];
    const isQueue = words[0] === 'EXEC' && a.length > 0 && a.length === b.length;
    return !isQueue || a.some((one, j) => !isRight(one, b[j]!, queued[j]!));
  });
  return step < 0 ? undefined : { step, expected: expected![step]!, got: got![step]! };
}

/** Removes every step that is not needed to reproduce the difference. */
async function shortest(
  steps: readonly RandomStep[],
  hasDifference: (steps: readonly RandomStep[]) => Promise<boolean>,
): Promise<readonly RandomStep[]> {
  let left = steps;
  for (let at = left.length - 1; at >= 0; at--) {
    const without = left.filter((_, i) => i !== at);
    if (await hasDifference(without)) left = without;
  }
  return left;
}

// ---- the run

/** Two long replies are shown from just before their first different byte. */
function fromDifference(expected: string, got: string): readonly string[] {
  let same = 0;
  while (same < expected.length && expected[same] === got[same]) same++;
  const from = same < maxLine / 4 ? 0 : same - 20;
  return [expected, got].map(
    (reply) => (from > 0 ? `[${from} bytes]…` : '') + escaped(reply.slice(from, from + maxLine)),
  );
}

const shownWord = (word: string): string =>
  word.length > maxLine ? `${wordText(word.slice(0, 10))}…[${word.length} bytes]` : wordText(word);

function shown(steps: readonly RandomStep[], { step, expected, got }: Difference, protocol: Protocol): string {
  const lines = steps.slice(0, step + 1).map(({ connection, words }) => {
    return `${connection === 'a' ? '' : connection}> ${words.slice(0, maxLine).map(shownWord).join(' ')}`;
  });
  const [ofRedis, ofNode] = fromDifference(expected, got);
  const all = [...lines, `<${protocol} ${ofRedis}`, `     but a node replies ${ofNode}`];
  return all.map((line) => (line.length > maxLine ? `${line.slice(0, maxLine)}…` : line)).join('\n');
}

export interface Plan {
  /** The names of the families, which take turns. */
  readonly names: Words;
  readonly commands: number;
  readonly seed: number;
}

export interface Outcome {
  readonly commands: number;
  readonly differences: number;
  readonly sizes: LargeSizes['counts'];
}

const needsRedis8 = (family: string): boolean => family.startsWith('newer');

export async function main(args: readonly string[]): Promise<number> {
  const known = ['strings', 'pipelines', ...Object.keys(families), ...Object.keys(largeFamilies)];
  const options = {
    commands: { type: 'string', default: '100000' },
    seed: { type: 'string', default: '1' },
    family: { type: 'string', default: known.filter((name) => !needsRedis8(name)).join(',') },
  } as const;
  const { values } = parseArgs({ args: [...args], options });
  const [maximum, seed] = [Number(values.commands), Number(values.seed)];
  if (!(maximum > 0) || !Number.isInteger(seed))
    throw new Error('--commands takes a number above 0, --seed an integer');
  const names = values.family.split(',');
  if (names.some((name) => !known.includes(name))) throw new Error(`--family takes some of ${known.join(',')}`);
  const { commands, differences, sizes } = await run({ names, commands: maximum, seed });
  console.table(sizes);
  console.log(`seed ${seed}: ${commands} commands, ${differences} differences`);
  return differences;
}

/** Starts both servers, and prints each kind of difference once. */
export async function run(plan: Plan): Promise<Outcome> {
  const cluster = await Cluster.start({ size: 1 });
  try {
    await newestVersion(cluster.nodes[0]!);
    return await withRedis(await freePort(), async ({ port }, version) => {
      const isOld = Number.parseInt(version, 10) < 8;
      if (plan.names.some(needsRedis8) && isOld)
        throw new Error(`the newer families need Redis 8 as the first redis-server on the PATH, not ${version}`);
      const players = [new Player(port, isOld), new Player(cluster.nodes[0]!.port, isOld)] as const;
      await players[0].play([{ connection: 'a', words: ['CONFIG', 'SET', 'maxmemory', '0'] }], 2);
      const outcome = await compare(players, plan, isOld);
      for (const player of players) player.close();
      return outcome;
    });
  } finally {
    await cluster.stop();
  }
}

const selecting = (database: number): RandomStep[] =>
  (['a', 'b'] as const).map((connection) => ({ connection, words: ['select', String(database)] }));

function caseOf(name: string, dice: Dice): { steps: readonly RandomStep[]; family: Family | undefined } {
  if (name === 'pipelines') {
    const family = families[dice.of('hashes', 'lists', 'sets', 'sorted-sets', 'streams')]!;
    return { steps: pipelineCase(dice, family), family };
  }
  const [large, family] = [largeFamilies[name], families[name]];
  if (large) return { steps: largeCase(dice, large), family: large };
  return { steps: family ? familyCase(dice, family) : randomCase(dice), family };
}

/** Sends a blocking command directly, because Redis 7.0 refuses it in a script. Runs against Redis 8 keep it. */
function withoutBlockingScript(step: RandomStep): RandomStep {
  const words = relayed(step.words);
  return words.some((word) => /^(b[lrz]m?pop.*|blmove|block)$/i.test(word)) ? { ...step, words } : step;
}

/** Unlike Redis, a node refuses FLUSHDB after a refused SELECT. test/node/server/databases.test.ts covers that. */
function withoutRefusedFlush(steps: readonly RandomStep[]): RandomStep[] {
  const isNamed = ({ words }: RandomStep, name: string) => words[0]?.toLowerCase() === name;
  const first = steps.findIndex((step) => isNamed(step, 'select') && !/^(\d|1[0-5])$/.test(step.words[1] ?? ''));
  return steps.filter((step, at) => first < 0 || at < first || !isNamed(step, 'flushdb'));
}

/** A large case may overrun a node's history of changes, which closes its subscribers. */
const hasSameEvents = (name: string, steps: readonly RandomStep[]): boolean =>
  !largeFamilies[name] && (needsRedis8(name) || !steps.some(setsPastDate));

/** Plays cases until this many commands have run. */
async function compare(players: readonly [Player, Player], plan: Plan, isOld: boolean): Promise<Outcome> {
  const small = plan.names.filter((name) => !largeFamilies[name]);
  const order = plan.names.flatMap((name) => (largeFamilies[name] ? name : []));
  for (let i = 0; i < casesPerLargeCase; i++) order.push(...small);
  const [known, sizes] = [new Set<string>(), new LargeSizes()];
  let commands = 0;
  for (let i = 0; commands < plan.commands && known.size < maxShown; i++) {
    const dice = new Dice(plan.seed * 1_000_003 + i);
    const protocol = dice.of<Protocol>(2, 3);
    const { steps: drawn, family } = caseOf(order[i % order.length]!, dice);
    const steps = withoutRefusedFlush(isOld ? drawn.map(withoutBlockingScript) : drawn);
    if (dice.once(3)) steps.unshift(...selecting(dice.of(1, 15)));
    commands += steps.length;
    if (dice.once(2) && hasSameEvents(order[i % order.length]!, steps)) steps.push(eventsStep);
    if (!(await differenceIn(steps, players, protocol, family, sizes))) continue;
    const short = await shortest(
      steps,
      async (some) => (await differenceIn(some, players, protocol, family)) !== undefined,
    );
    const difference = await differenceIn(short, players, protocol, family);
    // A difference that does not reproduce is shown unshrunk.
    const text = difference ? shown(short, difference, protocol) : `case ${i} of seed ${plan.seed} differed once`;
    // The same commands fail with other arguments.
    const kind = short.map(({ words }) => words[0]!.toLowerCase()).join(' ');
    if (!known.has(kind)) console.log(`${text}\n`);
    known.add(kind);
  }
  return { commands, differences: known.size, sizes: sizes.counts };
}
