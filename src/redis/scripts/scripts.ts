/**
 * EVAL and its kin. A script is work on a View (atomic.ts).
 *
 * Scripts that clients load, or run by their digests, are replicated (kept.ts). A node that does not know a digest
 * first waits until it has applied what the leader had committed, so NOSCRIPT means that no node has kept it. Besides,
 * a node remembers the scripts that it was sent whole.
 */

import { sha1 } from '../../env/sha1.js';
import type { Node } from '../../node/node.js';
import type { AdministrationHost } from '../../node/users/administer.js';
import { askLeader } from '../../node/users/administer.js';
import type { Tools } from '../listing/listing.js';
import type { Procedure } from '../procedures.js';
import { Recent } from '../recent.js';
import { Failure, ok } from '../reply.js';
import { integerIn, subcommandOf } from '../subcommands.js';
import type { Result, Work } from './atomic.js';
import { KeptScripts } from './kept.js';
import { type Program, runProgram, type Script, shortBudget } from './program.js';
import { overrun, problemOf } from './run.js';

export type ScriptsHost = AdministrationHost & Pick<Node, 'snapshots'>;

const notKept = new Failure('CLUSTERDOWN no leader has kept the script within the time-out; send it again');

const maxShared = 10_000;

export class Scripts {
  readonly #host: ScriptsHost;
  readonly #sent = new Recent(10_000, 64 * 1024 ** 2);
  readonly #kept = new KeptScripts();
  /** The index of the config entry as of which `#kept` was read. */
  #asOf = -1;
  /** Digests of scripts that this node has handed to the leader by itself. */
  readonly #shared = new Set<string>();

  constructor(host: ScriptsHost) {
    this.#host = host;
  }

  /** The replicated scripts, as of the last applied entry. */
  get kept(): KeptScripts {
    const { raft, store, snapshots } = this.#host;
    const index = raft?.membership.index ?? 0;
    if (index === this.#asOf || snapshots.loading) return this.#kept;
    const { first } = this.#kept;
    this.#kept.read((key) => store.system(key));
    if (store.applied >= index) this.#asOf = index;
    // After SCRIPT FLUSH on any node.
    if (this.#kept.first !== first) {
      this.#sent.clear();
      this.#shared.clear();
    }
    return this.#kept;
  }

  /** Remembers a script on this node alone. */
  add(source: string): void {
    this.#sent.add(sha1(source), source);
  }

  source(digest: string): string | undefined {
    const name = digest.toLowerCase();
    return this.kept.source(name) ?? this.#sent.get(name);
  }

  /** A client runs a script by its digest, and will do so on other nodes. */
  share(digest: string): void {
    const name = digest.toLowerCase();
    const source = this.#sent.get(name);
    if (source === undefined || this.#shared.has(name) || this.kept.source(name) !== undefined) return;
    if (this.#shared.size >= maxShared) this.#shared.clear();
    this.#shared.add(name);
    this.keep(source).catch(() => this.#shared.delete(name));
  }

  /** Resolves when all nodes know a script, or have forgotten every script (`source`: undefined). */
  async keep(source: string | undefined): Promise<void> {
    const text = source === undefined ? {} : { source: Buffer.from(source, 'latin1').toString('base64') };
    const { requestTimeoutMs } = this.#host.options;
    const answer = await askLeader(this.#host, { request: 'script', ...text }, requestTimeoutMs);
    const { again = false, index = 0 } = JSON.parse(answer) as { readonly again?: boolean; readonly index?: number };
    if (again) throw notKept;
    if (index > 0) await this.#host.users.until(index);
    // The leader refuses what has no room in a record, and all of it while an older program is a member.
    else if (source === undefined) this.#sent.clear();
    else this.add(source);
  }
}

// The commands

const noScript = new Failure('NOSCRIPT No matching script. Please use EVAL.');

/** Why a source is no script; undefined: it is one. */
async function check(source: string, { atomic, threads }: Tools): Promise<Failure | undefined> {
  const problem = await atomic.pace.run(() => problemOf(source, shortBudget(atomic.time)));
  return problem === overrun && threads ? threads.problemOf(source) : problem;
}

/** The script that a command runs: EVAL, or EVALSHA with its digest, or one of these that may not write. */
export async function scriptOf(
  [command, text, count, ...words]: readonly string[],
  tools: Tools,
): Promise<Script | Failure> {
  const { scripts, permissions } = tools;
  const keys = integerIn(count!);
  if (keys === undefined) return new Failure('ERR value is not an integer or out of range');
  if (keys > words.length) return new Failure("ERR Number of keys can't be greater than number of args");
  if (keys < 0) return new Failure("ERR Number of keys can't be negative");
  const name = command!.toLowerCase();
  const byName = name.startsWith('evalsha');
  const source = byName ? scripts.source(text!) : text!;
  if (source === undefined) return noScript;
  if (!byName && scripts.source(sha1(source)) === undefined) {
    const problem = await check(source, tools);
    if (problem) return problem;
    scripts.add(source);
  }
  return { source, keys: words.slice(0, keys), args: words.slice(keys), isReadOnly: name.endsWith('_ro'), permissions };
}

/** Has this node know what scripts commands name, as far as any node has kept them. */
export async function findScripts(
  commands: readonly (readonly string[])[],
  { ask, scripts }: Pick<Tools, 'ask' | 'scripts'>,
): Promise<void> {
  const digests = commands.filter(([name]) => /^evalsha/i.test(name!)).map(([, digest]) => digest!);
  for (const digest of digests) scripts.share(digest);
  if (digests.some((digest) => scripts.source(digest) === undefined)) await catchUp(ask);
}

/** Waits until this node has applied what is committed now, as any read does. */
const catchUp = (ask: Tools['ask']) => ask(['EXISTS', '']);

/** Runs a program on the node's thread, or on another one if it is too long for that. */
export async function transact(program: Program, work: Omit<Work, 'run'>, { atomic, threads }: Tools): Promise<Result> {
  const result = await atomic.run({ ...work, run: (view) => runProgram(program, view, shortBudget(atomic.time)) });
  return result === overrun && threads ? threads.run({ ...work, program }) : result;
}

const evaluate: Procedure = async (words, tools) => {
  await findScripts([words], tools);
  const script = await scriptOf(words, tools);
  if (script instanceof Failure) return script;
  const { source, keys, args, isReadOnly } = script;
  // The leader does not know the rights of this client.
  const command =
    tools.permissions !== 'all'
      ? undefined
      : [isReadOnly ? 'eval_ro' : 'eval', source, String(keys.length), ...keys, ...args];
  return (await transact(script, { keys, command }, tools))!;
};

export const scriptSubcommands = {
  exists: { arity: -3 },
  load: { arity: 3 },
  flush: { arity: -2 },
  kill: { arity: 2 },
} as const;

const script: Procedure = async (words, tools) => {
  const { scripts, ask, threads } = tools;
  const found = subcommandOf(scriptSubcommands, words);
  if (found instanceof Failure) return found;
  const [, , ...rest] = words;
  if (found === scriptSubcommands.exists) {
    await catchUp(ask);
    return rest.map((one) => (scripts.source(one) === undefined ? 0 : 1));
  }
  if (found === scriptSubcommands.kill)
    return threads?.kill() ? ok : new Failure('NOTBUSY No scripts in execution right now.');
  if (found === scriptSubcommands.load) {
    const problem = await check(rest[0]!, tools);
    if (problem) return problem;
    await scripts.keep(rest[0]!);
    return sha1(rest[0]!);
  }
  if (rest.length > 1 || !/^(sync|async)?$/i.test(rest[0] ?? ''))
    return new Failure('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  await scripts.keep(undefined);
  return ok;
};

export const scriptProcedures: Readonly<Record<string, Procedure>> = {
  eval: evaluate,
  evalsha: evaluate,
  eval_ro: evaluate,
  evalsha_ro: evaluate,
  script,
};
