/**
 * Changes a key only if it has not changed since the page read it.
 *
 * A string has a revision, which ATOMIC checks. No command shows the revision of a collection, so the page has the
 * revision of the whole store at which it read the key. The edit WATCHes the key, then uses CHANGES to check that the
 * key was not written since that revision. The WATCH covers the remaining time until EXEC. WATCH exists in RESP alone,
 * so the edit has its own connection.
 */
import { randomUUID } from 'node:crypto';
import { on } from 'node:events';
import type { Address } from '../client/address.js';
import { loginFor } from '../client/login.js';
import { dial } from '../client/tls.js';
import { Failure, type RespValue, respRequest, respValue } from '../protocol/resp-client.js';
import type { Bytes, Edit, KeyType } from './api.js';
import { readFieldTtls } from './keys.js';
import { type Args, type ChangePage, type Link, toBuffer } from './link.js';
import { hasReplyCode, messageOf, sentence, UiError, unknownOutcomeError } from './problem.js';
import { ownerOf } from './table-keys.js';

const replyTimeoutMs = 15_000;

const conflict = (): UiError => new UiError('conflict', 'The key has changed since it was read. Nothing was written.');

export async function applyEdit(link: Link, key: Bytes, revision: number, edit: Edit): Promise<void> {
  const owner = await ownerOf(link, key);
  if (owner?.isCertain)
    throw new UiError(
      'refused',
      `This key belongs to the table ${owner.table}. Change its records in the Tables view.`,
    );
  const type = await link.read<KeyType | 'none'>('TYPE', key);
  const isString = type === 'string' || type === 'none';
  const commands = isString ? [effectOf(key, edit)] : await commandsOf(link, type, key, edit);
  if (isString) {
    const reply = await link.write<{ failed?: number }>('ATOMIC', 'IFREV', key, revision, ...commands.flat());
    if (reply.failed !== undefined) throw conflict();
  } else if (revision === 0) throw conflict();
  else await runIfUnchanged(link, key, revision, commands);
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

async function commandsOf(link: Link, type: Exclude<KeyType, 'string'>, key: Bytes, edit: Edit): Promise<Args[]> {
  if (edit.action === 'set') throw conflict();
  if (edit.action !== 'put' && edit.action !== 'remove') return [effectOf(key, edit)];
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
  if (type === 'stream') throw new UiError('invalid', 'An entry of a stream cannot be changed. XADD adds one.');
  if (type === 'set') return [['SADD', key, name]];
  // HSET would remove the TTL of the field.
  if (type === 'hash' && (await readFieldTtls(link, key, [name]))[0] !== undefined)
    return [['HSETEX', key, 'KEEPTTL', 'FIELDS', 1, name, edit.value]];
  return [
    type === 'zset' ? ['ZADD', key, edit.value, name] : [type === 'hash' ? 'HSET' : 'LSET', key, name, edit.value],
  ];
}

async function runIfUnchanged(link: Link, key: Bytes, revision: number, commands: readonly Args[]): Promise<void> {
  const resp = openResp(link.address);
  try {
    const login = loginFor(link.address);
    const logIn = login ? [['AUTH', login.user, login.password]] : [];
    const select = link.address.database ? [['SELECT', link.address.database]] : [];
    const watchReplies = await resp.ask([...logIn, ...select, ['WATCH', key]]).catch((error: unknown) => {
      throw new UiError('unreachable', `The node does not answer (${messageOf(error)}). Nothing was written.`);
    });
    expectSuccess(login?.isOptional ? watchReplies.slice(1) : watchReplies);
    await expectUnchanged(link, key, revision);
    const replies = await resp.ask([['MULTI'], ...commands, ['EXEC']]).catch((error: unknown) => {
      throw unknownOutcomeError(messageOf(error));
    });
    expectSuccess(replies.flat());
    if (replies.at(-1) === null) throw conflict();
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
