/**
 * Finds keys for Tab. Each look-up has a connection of its own: on the user's connection, a listing would become part
 * of an open transaction and could make its COMMIT fail, or wait behind a blocking command.
 */

import { type Address, parseAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import type { Word } from '../../client/line-codec.js';
import { encodeLine } from '../../client/line-codec.js';
import { fullPage } from '../../client/range.js';
import { decodeString } from '../../client/strings.js';
import { prefixEnd } from '../../shared/base/prefix.js';
import { quoted } from '../display/words.js';
import { type Completions, commonPrefix } from './completion.js';

const maxKeys = 60;
const timeoutMs = 3_000;

/**
 * Completes `word`, which may have an unclosed quote, to the keys that start with it. `login` is the AUTH line that the
 * user last typed. Rejects with an Error that gives the reason.
 */
export async function completeKey(
  address: string,
  login: string | undefined,
  word: string,
  database: number,
): Promise<Completions> {
  const prefix = word.startsWith('"') ? decodeString(Buffer.from(`${word}"`)) : Buffer.from(word.replace(/^'/, ''));
  if (!prefix) return { choices: [], common: word };
  return withOwnConnection(parseAddress(address), login, database, async (ask) => {
    const reply = await ask(encodeLine(['KEYS', prefix, 'LIMIT', `${maxKeys + 1}`]));
    if (!reply.startsWith('[')) throw new Error(reply);
    const keys = JSON.parse(reply) as string[];
    const choices = keys.slice(0, maxKeys).map((key) => `${typable(key)} `);
    if (keys.length <= 1) return { choices, common: choices[0] ?? word };
    const hasMore = keys.length > maxKeys;
    // Keys are sorted, so the first and last key give the common prefix. Fetch the last if the list is truncated.
    const last = hasMore ? await lastKey(prefix, ask) : keys.at(-1);
    const sharedPrefix = last === undefined ? '' : commonPrefix([keys[0]!, last]);
    const extendsPrefix = Buffer.byteLength(sharedPrefix) > prefix.length;
    const needsQuotes = word.startsWith('"') || typable(sharedPrefix) !== sharedPrefix;
    return {
      choices,
      hasMore,
      common: !extendsPrefix ? word : needsQuotes ? quoted(sharedPrefix).slice(0, -1) : sharedPrefix,
    };
  });
}

/** Runs `work` on a new connection that has the user's login and database. */
export async function withOwnConnection<R>(
  address: Address,
  login: string | undefined,
  database: number,
  work: (ask: (line: Buffer) => Promise<string>) => Promise<R>,
): Promise<R> {
  const connection = await Connection.open(address, timeoutMs);
  const ask = async (line: Buffer) => (await connection.exchange(line, timeoutMs))[0]!;
  try {
    if (login !== undefined) await ask(Buffer.from(`${login}\n`));
    const selectReply = database === 0 ? 'OK' : await ask(encodeLine(['SELECT', `${database}`]));
    if (selectReply !== 'OK') throw new Error(selectReply);
    return await work(ask);
  } finally {
    connection.close();
  }
}

/** Fetches the last key with this prefix. Undefined if the user may not use RANGE. */
async function lastKey(prefix: Buffer, ask: (line: Buffer) => Promise<string>): Promise<string | undefined> {
  const to = prefixEnd(prefix);
  const read = async (args: Word[]) => {
    const reply = await ask(encodeLine(args));
    const { keys = [], next = null } = reply.startsWith('{') ? JSON.parse(reply) : {};
    return { keys: keys as string[], next: next === null ? null : decodeString(Buffer.from(JSON.stringify(next)))! };
  };
  const { keys } = await fullPage<Word>(read, { from: prefix, to, limit: 1, flags: ['REVERSE'] });
  return keys[0] as string | undefined;
}

/** A key as the user would type it. */
const typable = (key: string): string => (/^#?$|^'|\s/.test(key) || quoted(key) !== `"${key}"` ? quoted(key) : key);
