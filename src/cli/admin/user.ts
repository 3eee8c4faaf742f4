/** Runs `distributed user …`, which shows and changes a cluster's users through the Redis ACL command. */

import { CliError } from '../../apps/terminal/report.js';
import { type Address, formatAddress } from '../../client/address.js';
import { unknownOutcome } from '../../client/cluster.js';
import { Connection, ConnectionError, describeSocketError, NoReply } from '../../client/connection.js';
import { dial } from '../../client/tls.js';
import { digestOf, isScryptHash, matchesPassword } from '../../core/replica/users/secrets.js';
import { toLatin1 } from '../../shared/base/latin1.js';
import { realSecrets } from '../../shared/env/real-secrets.js';
import { Failure, type RespValue, respRequest, respValue } from '../../shared/protocol/resp-client.js';

/** Longer than the time that a node waits for a leader. */
const replyTimeoutMs = 20_000;

/** Whether one of a user's stored hashes is that of this password. */
export async function isAmong(password: string, secrets: readonly string[]): Promise<boolean> {
  const bytes = Buffer.from(password);
  for (const secret of secrets.filter(isScryptHash)) if (await matchesPassword(realSecrets, secret, bytes)) return true;
  return secrets.includes(digestOf(realSecrets, bytes));
}

/** Turns an ACL error reply into a message for the user. */
function explainRefusal(reply: string): string {
  const [code] = reply.split(' ', 1);
  if (code !== 'NOAUTH' && code !== 'NOPERM') return reply.replace(/^ERR /, '');
  const why = code === 'NOAUTH' ? 'log in first' : 'only an administrator sees and changes users';
  return `${why}: pass --user with an administrator, or call this in the directory where you started a node`;
}

/**
 * Sends a command to the first of the nodes that answers. Rejects with a CliError that says what is wrong.
 *
 * A change is safe to retry. But if its first reply is lost, a failed retry leaves the outcome unknown: the first
 * attempt may be why the user is gone or the login fails.
 */
export async function sendAcl(addresses: readonly Address[], ...args: readonly string[]): Promise<RespValue> {
  const isChange = args[0] === 'SETUSER' || args[0] === 'DELUSER';
  const reasons: string[] = [];
  let isOutcomeUnknown = false;
  for (const address of addresses) {
    try {
      const reply = await ask(address, ['ACL', ...args]);
      if (isOutcomeUnknown && reply === 0) throw new CliError(`there is no user ${args[1]} now`);
      return reply;
    } catch (error) {
      if (error instanceof CliError && !isOutcomeUnknown) throw error;
      reasons.push(
        `${formatAddress(address)}: ${error instanceof ConnectionError ? error.reason : (error as Error).message}`,
      );
      if (error instanceof CliError) break;
      isOutcomeUnknown ||= isChange && error instanceof NoReply;
    }
  }
  throw new CliError(isOutcomeUnknown ? unknownOutcome(reasons.join('; ')) : `no node answers: ${reasons.join('; ')}`);
}

async function ask(address: Address, args: readonly string[]): Promise<RespValue> {
  const login = await Connection.checkedLogin(address);
  const requests = login ? [['AUTH', login.user, login.password], args] : [args];
  const replies = await exchange(address, requests);
  const [loginReply, reply] = login ? replies : [undefined, ...replies];
  if (loginReply instanceof Failure && !login?.isOptional) throw new CliError(loginReply.text);
  if (reply instanceof Failure) throw new CliError(explainRefusal(reply.text));
  return reply!;
}

/** Sends all requests, and resolves with their replies. Texts are sent as UTF-8. */
function exchange(address: Address, requests: readonly (readonly string[])[]): Promise<RespValue[]> {
  return new Promise((resolve, reject) => {
    const { socket, opens } = dial(address);
    let receivedText = '';
    let isSent = false;
    const fail = (reason: string) => reject(isSent ? new NoReply(reason) : new Error(reason));
    socket.setTimeout(replyTimeoutMs, () => socket.destroy(new Error(`no answer within ${replyTimeoutMs / 1_000} s`)));
    socket.once(opens, () => {
      isSent = true;
      socket.write(requests.map((args) => respRequest(args.map(toLatin1))).join(''), 'latin1');
    });
    socket.on('data', (bytes: Buffer) => {
      receivedText += bytes.toString('latin1');
      const values: RespValue[] = [];
      for (let at = 0; ; ) {
        const found = respValue(receivedText, at);
        if (!found) break;
        values.push(found.value);
        at = found.end;
      }
      if (values.length < requests.length && !receivedText.startsWith('ERR ')) return;
      socket.destroy();
      if (values.length < requests.length) reject(new Error(receivedText.trim()));
      else resolve(values);
    });
    socket.once('error', (error: Error) => fail(describeSocketError(error)));
    socket.once('close', () => fail(receivedText.trim() || 'the node closed the connection'));
  });
}
