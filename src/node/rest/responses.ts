/**
 * Runs the commands of a request on its link, and streams their replies.
 *
 * Invariants: no command runs before the whole body is known to be valid. Only one batch of a body is parsed at a time,
 * and its arguments are not kept while it runs.
 */
import type { ServerResponse } from 'node:http';
import { setImmediate } from 'node:timers/promises';
import { respText } from '../../shared/protocol/resp.js';
import { respRequest } from '../../shared/protocol/resp-client.js';
import type { HttpConnection } from './connection.js';
import { badRequest, HttpError, unknownOutcome } from './limits.js';
import { base64Format, eventFormat, eventHeaders, type Format, isError, jsonFormat, ReplyEncoder } from './replies.js';
import { type Call, type Command, JsonBody, refusalOf } from './requests.js';
import { ResponseWriter } from './response-writer.js';
import type { Session } from './session.js';
import { watch } from './watch.js';

/** Interval of keep-alive comments on an event stream, because proxies close idle streams. */
const commentSeconds = 15;
/** The replies of commands that have waited for the cluster until the request timeout. */
const timeouts = [`${respText('noLeader')}\r\n`, `${respText('readTimeout')}\r\n`];

/** Runs a call and sends its response. Not async, because a suspended function would keep the arguments in memory. */
export function answer(client: HttpConnection, response: ServerResponse, call: Call): Promise<void> {
  const { 'upstash-encoding': encoding, 'upstash-response-format': name = 'json' } = response.req.headers;
  if (name !== 'json' && (name !== 'resp2' || encoding === 'base64'))
    throw badRequest('Upstash-Response-Format is json, or resp2 without Upstash-Encoding');
  const format = name === 'resp2' ? undefined : encoding === 'base64' ? base64Format : jsonFormat;
  if (call.kind === 'watch') return watch(client, response, call.prefix, call.lastId);
  if (call.kind === 'pipeline') return pipeline(client, response, call.body, format);
  if ('body' in call) return transact(client, response, call.body, format ?? jsonFormat);
  const refusal = call.kind === 'command' && refusalOf(call.command);
  if (refusal) throw new HttpError(400, refusal);
  const { link } = client.session!;
  link.send(respRequest(call.command));
  if (call.kind === 'subscription') return subscribe(client, response);
  return link.next().then((first) => sendReply(client, response, first, format && new ReplyEncoder(format, 0)));
}

async function sendReply(client: HttpConnection, response: ServerResponse, first: string, encoder?: ReplyEncoder) {
  const writer = new ResponseWriter(client, response, encoder, isError(first) ? 400 : 200);
  await writer.addReply(first);
  writer.end();
}

/** Resolves with the number of commands in a body, and the first refusal among them. Rejects if it is malformed. */
async function validate(text: string): Promise<{ count: number; refusal: string | undefined }> {
  let count = 0;
  let refusal: string | undefined;
  const visit = (command: Command): void => {
    count++;
    refusal ??= refusalOf(command);
  };
  const body = new JsonBody(text);
  for (body.nextBatch(visit); !body.isDone; body.nextBatch(visit)) await setImmediate();
  return { count, refusal };
}

/** Sends the next commands. Returns a refusal or undefined for each. If it throws, none was sent. */
function sendBatch(session: Session, body: JsonBody): (string | undefined)[] {
  session.check();
  const refusals: (string | undefined)[] = [];
  let requests = '';
  body.nextBatch((command) => {
    const refusal = refusalOf(command);
    refusals.push(refusal);
    if (!refusal) requests += respRequest(command);
  });
  session.link.send(requests);
  return refusals;
}

async function pipeline(client: HttpConnection, response: ServerResponse, text: string, format: Format | undefined) {
  const session = client.session!;
  const { link } = session;
  const { count } = await validate(text);
  const writer = new ResponseWriter(client, response, format && new ReplyEncoder(format, 1));
  if (format) writer.add(`*${count}\r\n`);
  let [sent, answered] = [0, 0];
  try {
    for (const body = new JsonBody(text); !body.isDone; ) {
      const refusals = sendBatch(session, body);
      sent += refusals.length;
      let timeout: string | undefined;
      for (const refusal of refusals) {
        const first = refusal ? `-${refusal}\r\n` : link.take() || (await link.next());
        if (timeouts.includes(first)) timeout = first;
        await writer.addReply(first);
        answered++;
      }
      // Stop after a timeout, because each further batch would wait for another full timeout.
      if (timeout) throw new HttpError(503, timeout.slice(1, -2));
    }
  } catch (error) {
    if (!(error instanceof HttpError) || answered === 0 || !link.isBetweenReplies) throw error;
    // Keep the replies received so far, and add an error reply for each remaining command.
    const unsent = answered < sent ? 'TRYAGAIN an earlier command lost its reply; nothing was done' : error.message;
    for (; answered < count; answered++) await writer.addReply(`-${answered < sent ? error.message : unsent}\r\n`);
  }
  writer.end();
}

async function transact(client: HttpConnection, response: ServerResponse, text: string, format: Format) {
  const { refusal } = await validate(text);
  if (refusal) throw new HttpError(400, refusal);
  const { link } = client.session!;
  const first = await queueAndExec(client.session!, new JsonBody(text)).catch((error: Error) => error);
  // Close the link after any failure, because the transaction may still be open.
  if (first instanceof Error || isError(first)) link.destroy();
  if (first instanceof Error) throw first;
  await sendReply(client, response, first, new ReplyEncoder(format, isError(first) ? 0 : 1));
}

/** Resolves with the first piece of the reply to EXEC, or with the error that discards the transaction. */
async function queueAndExec(session: Session, body: JsonBody): Promise<string> {
  const { link } = session;
  session.check();
  // Send MULTI alone: if it were refused, pipelined commands would run outside the transaction.
  link.send(respRequest(['MULTI']));
  const begun = await link.next();
  if (isError(begun)) return begun;
  let firstError: string | undefined;
  while (!body.isDone) {
    const { length } = sendBatch(session, body);
    if (body.isDone) link.send(respRequest(['EXEC']));
    for (let i = 0; i < length; i++) {
      const reply = link.take() || (await link.next());
      if (isError(reply)) firstError ??= reply;
    }
  }
  const last = await link.next();
  return last.startsWith('-EXECABORT') ? (firstError ?? last) : last;
}

/** Sends server-sent events until the link closes. */
async function subscribe(client: HttpConnection, response: ServerResponse): Promise<void> {
  const session = client.session!;
  const { link } = session;
  const leave = (): void => link.destroy();
  const first = await link.next().catch((error) => Promise.reject(session.refusal ?? error));
  if (isError(first)) {
    leave();
    throw new HttpError(400, first.slice(1, -2));
  }
  response.writeHead(200, eventHeaders);
  client.releaseBody();
  // End the subscription on FIN, because a half-close cannot be distinguished from a disconnect.
  client.once('end', leave);
  // End a HEAD request at once, because node:http sends its headers only when the response ends.
  if (client.readableEnded || response.req.method === 'HEAD') leave();
  const writer = new ResponseWriter(client, response, new ReplyEncoder(eventFormat, 0));
  let seconds = 0;
  client.onTick = () => {
    if (session.refusal) leave();
    if (link.isClosed && client.phase === 'running') client.enter('sending');
    if (++seconds % commentSeconds === 0 && link.isBetweenReplies && client.socket.queued === 0) response.write(':\n');
  };
  writer.add(first);
  await forwardEvents(session, writer).catch(() => {});
  leave();
  client.off('end', leave);
  client.onTick = undefined;
  if (!link.isBetweenReplies) throw unknownOutcome('an event is incomplete');
  client.enter('sending');
  writer.end();
}

/** Joins the events that are ready into one write. Rejects when the link has closed. */
async function forwardEvents(session: Session, writer: ResponseWriter): Promise<void> {
  const { link } = session;
  while (!session.refusal) {
    for (let piece = link.take(); piece !== '' && !writer.add(piece); ) piece = link.take();
    await writer.flush();
    await link.written();
  }
}
