/** Writes to the cluster's copy of the Redis data, and tracks the import position. follow.ts has the invariants. */
import { randomBytes } from 'node:crypto';
import type { Address } from '../../../client/address.js';
import { DATABASE_COUNT, MAX_KEY_BYTES } from '../../../shared/protocol/databases.js';
import { Failure, type RespValue } from '../../../shared/protocol/resp-client.js';
import { printable } from '../../terminal/report.js';
import { bytesIn } from '../collections.js';
import { displayKey } from '../import-stats.js';
import { POSITION_KEY, SHIFT_MS, shiftedRange } from '../position.js';
import { clusterIdOf, selfImportMessage } from '../redis.js';
import type { Args } from '../source.js';
import { batchBytes, batchCommands } from './batches.js';
import { ClusterLink } from './cluster-link.js';
import { FatalError } from './errors.js';
import { failureOf, type Position, parsePosition } from './position-record.js';
import { Rewriter } from './rewrite.js';
import { commitScript, takeOverScript, unshiftScript } from './scripts.js';

function expectSuccess(reply: RespValue | undefined): RespValue {
  if (!(reply instanceof Failure)) return reply ?? null;
  const remedy = reply.code === 'OOM' ? '; raise it with distributed cluster memory-limit' : '';
  throw new FatalError(`the cluster refuses the import: ${printable(reply.text)}${remedy}`);
}

/** Builds the error for a batch that exceeded a limit. The reply names no command, so this blames the largest. */
function tooLarge(commands: readonly Args[], { text }: Failure, position: Position): FatalError {
  const weight = (args: Args): number => ((args[1]?.length ?? 0) > MAX_KEY_BYTES ? Infinity : bytesIn(args));
  const [command, key = ''] = commands.reduce((a, b) => (weight(b) > weight(a) ? b : a));
  return new FatalError(failureOf({ ...position, refusal: [command!, key, text] }));
}

const fencedError = (): FatalError => new FatalError('another import, or --finish, has taken over; this one ends');

export class Copy {
  readonly rewriter: Rewriter;
  readonly #link: ClusterLink;
  readonly #owner = randomBytes(8).toString('hex');
  #commits = 0;
  /** The value that this importer last wrote to the position key. */
  #positionValue = '';
  #position: Position = { phase: 'copying', id: '', offset: 0, database: 0, libraries: [] };

  constructor(addresses: readonly Address[], dropsPending: boolean) {
    this.#link = new ClusterLink(addresses);
    this.rewriter = new Rewriter(dropsPending);
  }

  get position(): Position {
    return this.#position;
  }

  get members(): readonly Address[] {
    return this.#link.members.addresses;
  }

  /** Throws if the cluster has caches: a key that is evicted and then updated would be silently wrong. */
  async refuseCaches(): Promise<void> {
    if ((await this.#link.status()).caches)
      throw new FatalError(
        'the cluster may evict keys of the copy; run distributed cache remove, and add caches afterwards',
      );
  }

  async refuseSelfImport(url: Address): Promise<void> {
    const source = await clusterIdOf(url);
    if (source !== undefined && source === (await this.#link.status()).cluster) throw new FatalError(selfImportMessage);
  }

  /** Reads the position without taking ownership. */
  async peek(): Promise<Position | undefined> {
    return parsePosition(String(await this.#call(['GET', POSITION_KEY])));
  }

  async requirePosition(): Promise<Position> {
    const position = await this.peek();
    if (!position) throw new FatalError('the cluster has no unfinished import; --follow begins one');
    return position;
  }

  /** Takes over the import: fences the previous importer, and continues from its last commit. */
  async takeOver({ phase }: Position): Promise<void> {
    const value = String(await this.#call(['EVAL', takeOverScript, '1', POSITION_KEY, this.#owner, phase]));
    if (!value.startsWith(this.#owner)) throw new FatalError('the import has just changed its phase; run this again');
    this.#positionValue = value;
    this.#position = parsePosition(value)!;
    this.rewriter.notes = { ...this.#position.notes };
  }

  /** Throws if another command has taken over. A read may be stale, so an empty commit confirms a difference. */
  async checkOwnership(): Promise<void> {
    if ((await this.#call(['GET', POSITION_KEY])) !== this.#positionValue) await this.commit([]);
  }

  /** Writes the initial position, discarding the progress of any earlier import. */
  begin(commands: readonly Args[], start: Partial<Position>): Promise<void> {
    this.#position = { phase: 'copying', id: '', offset: 0, database: 0, libraries: this.#position.libraries };
    this.rewriter.notes = { dates: [] };
    return this.commit(commands, { isComplete: false, ...start });
  }

  /** Applies the commands (starting in database 0) and updates the position, atomically and exactly once. */
  async commit(commands: readonly Args[], changes: Partial<Position> = {}): Promise<void> {
    const date = commands.length > 0 && { copiedMs: Date.now() };
    const position = { ...this.#position, ...date, ...changes, notes: this.rewriter.notes };
    const stamp = `${this.#owner}:${++this.#commits} `;
    const value = stamp + Buffer.from(JSON.stringify(position)).toString('latin1');
    const args = ['EVAL', commitScript, '1', POSITION_KEY, this.#positionValue, value];
    for (const command of commands) {
      args.push(`${command.length}`);
      for (const arg of command) args.push(arg);
    }
    const [reply] = await this.#link.ask([args]);
    if (reply instanceof Failure && reply.code === 'ERR' && commands.length > 0)
      throw tooLarge(commands, reply, this.#position);
    const storedValue = String(expectSuccess(reply));
    if (storedValue !== value)
      throw storedValue.startsWith(stamp) ? new FatalError(failureOf(parsePosition(storedValue)!)) : fencedError();
    [this.#positionValue, this.#position] = [value, position];
  }

  /** Commits commands that need not be atomic, in batches. */
  async write(commands: AsyncIterable<readonly [database: number, commands: readonly Args[]]>): Promise<void> {
    let batch: Args[] = [];
    let [selected, bytes] = [0, 0];
    for await (const [database, databaseCommands] of commands)
      for (const command of databaseCommands) {
        if (database !== selected) batch.push(['SELECT', `${database}`]);
        selected = database;
        // An element costs the leader about as much as 64 bytes of a string.
        bytes += bytesIn(command) + 64 * command.length;
        if (batch.push(command) < batchCommands && bytes < batchBytes) continue;
        await this.commit(batch);
        [batch, selected, bytes] = [[], 0, 0];
      }
    if (batch.length > 0) await this.commit(batch);
  }

  /**
   * Replaces the function libraries (a map from name to source). Scripts cannot run FUNCTION, so an empty commit before
   * each step checks that this importer still owns the import.
   */
  async replaceLibraries(libraries: ReadonlyMap<string, string>): Promise<void> {
    const oldLibraries = this.#position.libraries;
    await this.commit([], { libraries: [...new Set([...oldLibraries, ...libraries.keys()])] });
    for (const name of oldLibraries) await this.#link.ask([['FUNCTION', 'DELETE', name]]);
    for (const [name, source] of libraries) {
      await this.commit([]);
      const [reply] = await this.#link.ask([['FUNCTION', 'LOAD', 'REPLACE', source]]);
      if (reply instanceof Failure)
        throw new FatalError(`cannot load the function library ${displayKey(name)}: ${reply.text}; change it in Redis`);
    }
  }

  /** Restores the real expiry dates of these keys and their hash fields. Returns how many dates it changed. */
  async unshift(database: number, keys: Args): Promise<number> {
    const { hasFieldDates, dates, cutDates = [] } = this.#position.notes ?? {};
    const ranges = [...shiftedRange(dates), ...shiftedRange(cutDates)];
    const settings = [database, SHIFT_MS, hasFieldDates ? 1 : 0, ...ranges].map(String);
    const count = await this.#call([
      'EVAL',
      unshiftScript,
      '1',
      POSITION_KEY,
      this.#positionValue,
      ...settings,
      ...keys,
    ]);
    if (typeof count !== 'number') throw fencedError();
    return count;
  }

  async end(): Promise<void> {
    if ((await this.#call(['EVAL', commitScript, '1', POSITION_KEY, this.#positionValue, ''])) !== '')
      throw fencedError();
  }

  /** The number of keys in each database, without the position key. */
  async sizes(): Promise<number[]> {
    const sizes: number[] = [];
    for (let database = 0; database < DATABASE_COUNT; database++)
      sizes.push(Number(await this.#callIn(database, ['DBSIZE'])));
    return sizes.with(0, sizes[0]! - Number(await this.#call(['EXISTS', POSITION_KEY])));
  }

  async keyCount(): Promise<number> {
    return (await this.sizes()).reduce((sum, size) => sum + size);
  }

  /** All keys but the position key, in pages. */
  async *keys(): AsyncGenerator<readonly [database: number, keys: Args]> {
    for (const [database, size] of (await this.sizes()).entries())
      for (let cursor = size > 0 ? '0' : ''; cursor !== ''; ) {
        const scan = ['SCAN', cursor, 'COUNT', `${batchCommands}`];
        const [next, keys] = (await this.#callIn(database, scan)) as [string, Args];
        yield [database, database === 0 ? keys.filter((key) => key !== POSITION_KEY) : keys];
        cursor = next === '0' ? '' : next;
      }
  }

  /** Runs a command in a database. Resolves to null if the database does not exist. */
  async #callIn(database: number, command: Args): Promise<RespValue> {
    const [selected, reply] = await this.#link.ask([['SELECT', `${database}`], command, ['SELECT', '0']]);
    return database > 0 && selected instanceof Failure ? null : expectSuccess(reply);
  }

  async #call(command: Args): Promise<RespValue> {
    return expectSuccess((await this.#link.ask([command]))[0]);
  }
}
