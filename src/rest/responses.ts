/** Runs the commands of a request on its link, and writes the response. */
import type { ServerResponse } from 'node:http';
import { execute, executeOnce } from './admission.js';
import type { HttpConnection } from './connection.js';
import { EventWriter } from './event-writer.js';
import { badRequest, HttpError, maxReplyBytes, noMemory } from './limits.js';
import type { Hold, Link } from './link.js';
import { eventOf, isError, jsonOf } from './replies.js';
import { type Call, type Command, refusalOf } from './requests.js';

/** Proxies close a stream that is silent for long. */
const commentSeconds = 15;
const json = 'application/json; charset=utf-8';

export function respond(client: HttpConnection, response: ServerResponse, status: number, body: string, type = json) {
  if (client.phase === 'closing') return;
  client.enter('sending');
  client.allowTimeFor(body.length);
  response.writeHead(status, ['Content-Type', type, 'Content-Length', `${body.length}`, 'Cache-Control', 'no-store']);
  response.end(body, 'latin1');
}

export async function answer(client: HttpConnection, response: ServerResponse, { kind, commands }: Call) {
  const { 'upstash-encoding': encoding, 'upstash-response-format': format = 'json' } = response.req.headers;
  const isBase64 = encoding === 'base64';
  if (format !== 'json' && (format !== 'resp2' || isBase64))
    throw badRequest('Upstash-Response-Format is json, or resp2 without Upstash-Encoding');
  if (kind === 'subscription') return subscribe(client, response, commands);
  const refusal = kind !== 'pipeline' && commands.find(refusalOf);
  if (refusal) throw new HttpError(400, refusalOf(refusal)!);
  let reply: string;
  if (kind === 'command') reply = (await execute(client, commands))[0]!;
  else if (kind === 'pipeline') reply = await pipeline(client, commands);
  else reply = await executeOnce(client, commands, (hold) => transact(client.session!.link, commands, hold));
  const status = kind !== 'pipeline' && isError(reply) ? 400 : 200;
  if (format === 'resp2' && kind !== 'multi-exec')
    return respond(client, response, status, reply, 'application/octet-stream');
  if (kind === 'pipeline') reply = `*${commands.length}\r\n${reply}`;
  const pieces = jsonOf(reply, kind === 'command' || isError(reply) ? 0 : 1, isBase64);
  let piece = pieces.next();
  if (piece.done) return respond(client, response, status, piece.value);
  client.enter('sending');
  response.writeHead(status, ['Content-Type', json, 'Cache-Control', 'no-store']);
  // The node's loop runs between the pieces, so a long reply holds up no heartbeat.
  for (; !piece.done && client.writable; piece = pieces.next()) {
    client.allowTimeFor(piece.value.length);
    await new Promise((resolve) => response.write(piece.value, 'latin1', () => setImmediate(resolve)));
  }
  response.end(piece.value, 'latin1');
}

/** Resolves with the replies, one after the other. */
async function pipeline(client: HttpConnection, commands: readonly Command[]): Promise<string> {
  const refusals = commands.map(refusalOf);
  const allowed = commands.filter((_, at) => !refusals[at]);
  if (!client.hold(refusals.join('').length)) throw noMemory();
  const replies = (await execute(client, allowed)).reverse();
  return refusals.map((text) => (text ? `-${text}\r\n` : replies.pop())).join('');
}

/** Resolves with the reply of EXEC, or with the error that discarded the transaction. */
async function transact(link: Link, commands: readonly Command[], hold: Hold): Promise<string> {
  // After a refused MULTI the commands would run one by one.
  const [begun] = await link.ask([['MULTI']], hold);
  if (isError(begun!)) return begun!;
  const replies = await link.ask([...commands, ['EXEC']], hold);
  const last = replies.at(-1)!;
  if (!isError(last)) return last;
  // A refused EXEC may leave the transaction open.
  link.destroy();
  return last.startsWith('-EXECABORT') ? replies.find(isError)! : last;
}

/** Sends server-sent events until the link closes. */
function subscribe(client: HttpConnection, response: ServerResponse, commands: readonly Command[]): Promise<void> {
  const session = client.session!;
  const { link } = session;
  let seconds = 0;
  // A client that has only closed its sending side looks like one that has left.
  const leave = (): void => void link.destroy();
  const events = new EventWriter(response, (bytes) => client.release(bytes));
  // A subscriber that keeps up does not lose its stream because others have used up the budget.
  const fits = (bytes: number): boolean =>
    client.hold(bytes, client.socket.queued > 0 ? 'body' : 'overdraft') && client.heldBytes <= maxReplyBytes;
  const hold: Hold = (bytes) => (!session.refusal && fits(bytes) ? 'keep' : 'fail');
  const send = (text: string): void => (fits(text.length) ? events.add(text) : link.destroy());
  const tick = (): void => {
    if (hold(0) === 'fail') link.destroy();
    else if (++seconds % commentSeconds === 0) send(':\n\n');
    events.flush();
  };
  return new Promise((resolve, reject) => {
    const reply = (push: string): void => {
      client.release(push.length);
      if (isError(push)) {
        reject(new HttpError(400, push.slice(1, -2)));
        link.destroy();
      }
      if (link.isClosed) return;
      if (!response.headersSent) {
        response.writeHead(200, { 'Content-Type': 'text/event-stream', 'Cache-Control': 'no-store' });
        client.once('end', leave);
        client.onTick = tick;
      }
      // node:http sends the headers of a response to HEAD only when it ends.
      if (response.req.method === 'HEAD') link.destroy();
      else send(eventOf(push));
      if (client.readableEnded) leave();
    };
    const closed = (error: HttpError): void => {
      if (!response.headersSent) return void reject(session.refusal ?? error);
      client.off('end', leave);
      client.onTick = undefined;
      client.enter('sending');
      events.end();
      resolve();
    };
    link.send(commands, { hold, reply, flush: () => events.flush(), closed });
  });
}
