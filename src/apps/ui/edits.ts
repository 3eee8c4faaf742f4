/**
 * Changes a key only if it has not changed since the page read it, or if the user has overridden that conflict.
 *
 * A string has a revision, which ATOMIC checks. No command shows the revision of a collection, so the page has the
 * revision of the whole store at which it read the key. The edit WATCHes the key, then uses CHANGES to check that the
 * key was not written since that revision. The WATCH covers the remaining time until EXEC. WATCH exists in RESP alone,
 * so the edit has its own connection.
 *
 * An override checks no revision, so it succeeds on a busy key. Its commands name their element, and do nothing if
 * that element is gone. An element of a list has no lasting name, so its edit cannot override.
 */
import { randomUUID } from 'node:crypto';
import { on } from 'node:events';
import type { Address } from '../../client/address.js';
import { loginFor } from '../../client/login.js';
import { dial } from '../../client/tls.js';
import { Failure, type RespValue, respRequest, respValue } from '../../shared/protocol/resp-client.js';
import type { Bytes, Edit, Expectation, KeyType } from './api.js';
import { leasedAmong } from './keys.js';
import { type Args, type ChangePage, type Link, toBuffer } from './link.js';
import { hasReplyCode, messageOf, sentence, UiError, unknownOutcomeError } from './problem.js';
import { ownerOf } from './table-keys.js';

const replyTimeoutMs = 15_000;

const conflict = (): UiError => new UiError('conflict', 'The key has changed since it was read. Nothing was written.');
const refusal = (reason: string): UiError => new UiError('refused', `${reason}. Nothing was written.`);
const gone = (what: string): UiError => refusal(`The ${what} no longer exists`);

export async function applyEdit(link: Link, key: Bytes, expected: Expectation, edit: Edit): Promise<void> {
  const owner = await ownerOf(link, key);
  if (owner?.isCertain)
    throw new UiError(
      'refused',
      `This key belongs to the table ${owner.table}. Change its records in the Tables view.`,
    );
  const type = await link.read<KeyType | 'none'>('TYPE', key);
  if ('type' in expected && type !== expected.type) throw gone(type === 'none' ? 'key' : expected.type);
  const revision = 'revision' in expected ? expected.revision : undefined;
  if (type === 'string' || type === 'none') {
    if ('ttlMs' in edit && edit.ttlMs !== undefined && revision !== 0 && (await leasedAmong(link, [key])).size > 0)
      throw refusal("The key ends with a lease of etcd's API, which a TTL would replace");
    const condition = revision === undefined ? ['IFEXISTS', key] : ['IFREV', key, revision];
    const reply = await link.write<{ failed?: number }>('ATOMIC', ...condition, ...effectOf(key, edit));
    if (reply.failed !== undefined) throw revision === undefined ? gone('key') : conflict();
    return;
  }
  if (revision === 0 || edit.action === 'set') throw conflict();
  if (type === 'list' && 'name' in edit && revision === undefined)
    throw new UiError('invalid', "An edit of a list's element needs 'revision'.");
  const commands = 'name' in edit ? commandsByName(type, key, edit) : [['EXISTS', key], effectOf(key, edit)];
  if (await runAtomically(link, key, revision, commands)) return;
  if (edit.action === 'add') throw refusal(`This ${type === 'hash' ? 'field' : 'member'} exists already`);
  throw gone('name' in edit ? 'element' : 'key');
}

/** Builds an edit's ATOMIC effect. For a deletion or a TTL change, it is also a valid standalone command. */
function effectOf(key: Bytes, edit: Edit): Args {
  if (edit.action === 'delete') return ['DEL', key];
  if (edit.action === 'expire') return edit.ttlMs === null ? ['PERSIST', key] : ['PEXPIRE', key, edit.ttlMs];
  // An element edit means that the page read a collection, so the key has changed since.
  if (edit.action !== 'set') throw conflict();
  if (edit.ttlMs === undefined) return ['SETKEEP', key, edit.text];
  return edit.ttlMs === null ? ['SET', key, edit.text] : ['SETPX', key, edit.text, edit.ttlMs];
}

type ElementEdit = Extract<Edit, { name: Bytes }>;

/** The first command replies with nil or 0 if the edit does not apply. The others then do nothing. */
function commandsByName(type: Exclude<KeyType, 'string'>, key: Bytes, edit: ElementEdit): Args[] {
  const { name } = edit;
  if (edit.action === 'remove') {
    if (type !== 'list') return [[{ hash: 'HDEL', set: 'SREM', zset: 'ZREM', stream: 'XDEL' }[type], key, name]];
    // No command removes a list element by index, so overwrite it with a unique marker and remove the marker.
    const marker = randomUUID();
    return [
      ['LSET', key, name, marker],
      ['LREM', key, 1, marker],
    ];
  }
  if (edit.action === 'add') {
    if (type === 'hash') return [['HSETNX', key, name, edit.value]];
    if (type === 'set') return [['SADD', key, name]];
    if (type === 'zset') return [['ZADD', key, 'NX', edit.value, name]];
  } else {
    if (type === 'hash') return [['HSETEX', key, 'FXX', 'KEEPTTL', 'FIELDS', 1, name, edit.value]];
    if (type === 'list') return [['LSET', key, name, edit.value]];
    if (type === 'zset')
      return [
        ['ZSCORE', key, name],
        ['ZADD', key, 'XX', edit.value, name],
      ];
  }
  throw new UiError('invalid', `The page cannot ${edit.action} an element of a ${type}. Use the Console.`);
}

/** Resolves with whether the first command has found what it needs. */
async function runAtomically(link: Link, key: Bytes, revision: number | undefined, commands: readonly Args[]) {
  const resp = openResp(link.address);
  try {
    const login = loginFor(link.address);
    const logIn = login ? [['AUTH', login.user, login.password]] : [];
    const select = link.address.database ? [['SELECT', link.address.database]] : [];
    const watch = revision === undefined ? ['UNWATCH'] : ['WATCH', key];
    const watchReplies = await resp.ask([...logIn, ...select, watch]).catch((error: unknown) => {
      throw new UiError('unreachable', `The node does not answer (${messageOf(error)}). Nothing was written.`);
    });
    expectSuccess(login?.isOptional ? watchReplies.slice(1) : watchReplies);
    if (revision !== undefined) await expectUnchanged(link, key, revision);
    const replies = await resp.ask([['MULTI'], ...commands, ['EXEC']]).catch((error: unknown) => {
      throw unknownOutcomeError(messageOf(error));
    });
    expectSuccess(replies.flat());
    const results = replies.at(-1);
    if (!Array.isArray(results)) throw conflict();
    return results[0] !== null && results[0] !== 0;
  } finally {
    resp.close();
  }
}

async function expectUnchanged(link: Link, key: Bytes, sinceRevision: number): Promise<void> {
  const { revision: currentRevision } = await link.read<ChangePage>('CHANGES', 'AFTER', 'NOW', 'WAIT', 0, key);
  if (sinceRevision > currentRevision) throw conflict();
  for (let page: ChangePage = { revision: sinceRevision, changes: [] }; page.revision < currentRevision; ) {
    const skip = page.skip === undefined ? [] : ['SKIP', page.skip];
    page = await link.read<ChangePage>('CHANGES', 'AFTER', page.revision, ...skip, 'WAIT', 0, key).catch((error) => {
      if (!hasReplyCode(error, 'compacted')) throw error;
      throw new UiError(
        'conflict',
        'The key was read too long ago to tell whether it has changed. Nothing was written.',
      );
    });
    if (page.changes.some(([type, changedKey]) => type === 'flush' || toBuffer(changedKey).equals(toBuffer(key))))
      throw conflict();
  }
}

function expectSuccess(replies: readonly RespValue[]): void {
  const text = replies.find((reply) => reply instanceof Failure)?.text;
  if (text === undefined) return;
  const reason = text.replace(/^[A-Z]+ /, '');
  if (text.startsWith('UNKNOWN')) throw unknownOutcomeError(reason);
  if (/^(NOPERM|NOAUTH|WRONGPASS)/.test(text)) throw new UiError('denied', sentence(`access denied: ${reason}`));
  throw new UiError('refused', sentence(`the cluster refused the command: ${reason}`));
}

function openResp(address: Address) {
  const { socket } = dial(address, { noDelay: true });
  socket
    .setEncoding('latin1')
    .setTimeout(replyTimeoutMs, () => socket.destroy(new Error(`no reply in ${replyTimeoutMs} ms`)));
  const chunks = on(socket, 'data', { close: ['close'] });
  const ask = async (commands: readonly Args[]): Promise<RespValue[]> => {
    const requests = commands.map((args) => respRequest(args.map((arg) => toBuffer(`${arg}`).toString('latin1'))));
    socket.write(requests.join(''), 'latin1');
    const replies: RespValue[] = [];
    for (let text = ''; replies.length < commands.length; ) {
      const { done, value } = await chunks.next();
      if (done) throw new Error('the connection was closed');
      text += value[0];
      for (let found = respValue(text); found; found = respValue(text)) {
        replies.push(found.value);
        text = text.slice(found.end);
      }
    }
    return replies;
  };
  // Ignore later socket errors, which would be unhandled because `chunks` stops listening after the first.
  socket.on('error', () => {});
  return { ask, close: () => socket.destroy() };
}
