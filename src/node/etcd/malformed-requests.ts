/** `node:http2` resets a request with an invalid header, and emits no event. Only its count of streams shows that. */
import type { ServerHttp2Session } from 'node:http2';
import type { Duplex } from 'node:stream';
import type { Node } from '../server/node.js';
import { hostOf } from '../server/users/journal.js';

const checkAfterMs = 2_000;
const cause =
  "its requests of HTTP/2 have invalid headers. etcd's Go client 3.5.0 sends such an :authority; " +
  'use a program that is built with 3.5.1 or newer';

/** Logs a client of which no request has been accepted, soon after it has connected, or when it leaves. */
export function logMalformedRequests(node: Node, session: ServerHttp2Session, socket: Duplex, remote: string): void {
  let isSettled = false;
  const check = (): void => {
    if (isSettled || !session.state.lastProcStreamID) return;
    isSettled = true;
    node.journal.logWrongProtocol(hostOf(remote), cause);
  };
  const timer = node.env.timers.after(checkAfterMs, check);
  session.once('stream', () => {
    isSettled = true;
  });
  session.once('goaway', check).once('close', () => timer.cancel());
  socket.prependOnceListener('close', check);
}
