/** A watch that the node makes for a call of its own etcd. It counts towards the limits like a client's. */
import type { StoredRange } from '../../../execution/commands/history/reader.js';
import type { Backend } from '../backend.js';
import { Call, type Wire } from '../call.js';
import { type Int64, types } from '../messages.js';
import type { Watches } from './watches.js';

export interface Event {
  /** 0 is a put, and 1 a deletion. */
  readonly type: number;
  readonly kv: { readonly mod_revision: Int64 };
}

interface Response {
  readonly canceled: boolean;
  readonly events: readonly Event[];
}

/** Yields the events after a revision. It ends with `call`, and when the watcher is canceled, as by a compaction. */
export async function* eventsOf(
  { backend, watches, call }: { readonly backend: Backend; readonly watches: Watches; readonly call: Call },
  range: StoredRange,
  after: number,
): AsyncGenerator<Event> {
  const responses: Response[] = [];
  let takeMore: (() => void) | undefined;
  let wake = (): void => {};
  const wire: Wire = {
    peer: call.wire.peer,
    token: call.wire.token,
    needsLeader: false,
    frame: (message) => {
      responses.push(types.WatchResponse.decode(Buffer.concat(message)) as unknown as Response);
      return message;
    },
    write: (_, done) => {
      takeMore = done;
      wake();
    },
    end: () => inner.close(),
    abort: () => inner.close(),
  };
  const inner = new Call(wire, backend.node.connections.memory, true);
  const close = (): void => inner.close();
  inner.closers.add(() => wake());
  call.closers.add(close);
  try {
    if (!call.isEnded) await watches.watchFor(inner, range, after);
    while (!inner.isClosed && !call.isEnded) {
      const response = responses.shift();
      const done = takeMore;
      if (response?.canceled) return;
      if (response) yield* response.events;
      else if (done) {
        takeMore = undefined;
        done();
      } else
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
    }
  } finally {
    call.closers.delete(close);
    close();
  }
}
