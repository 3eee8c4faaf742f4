/** The leader logs when a history forgets changes early. For a kept history that is a loss, which it also counts. */
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Declaration } from '../../../core/store/history.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import type { HistoryReader } from '../../commands/history/reader.js';

/** Trimming goes on all the time, so it is logged only this often. */
const logIntervalMs = 60_000;

const reasons = {
  size: (add: string) => `it has reached its size; raise that with: ${add} --size SIZE`,
  memory: (add: string) => `memory is short, and it is a window; to keep its changes, run: ${add} --keep TIME`,
  unrecorded: () => 'memory was too full to record its changes; raise the memory limit, or delete fewer keys at a time',
};

interface Seen {
  count: number;
  loggedAt: number;
  /** The revision after which the store has recorded the history. */
  recordedSince?: number;
}

export class Losses {
  readonly #executor: { readonly replica: ReplicaApi };
  readonly #seen = new Map<number, Seen>();

  constructor(executor: { readonly replica: ReplicaApi }) {
    this.#executor = executor;
  }

  countOf(id: number): number {
    return this.#seen.get(id)?.count ?? 0;
  }

  #seenOf(id: number): Seen {
    if (!this.#seen.has(id)) this.#seen.set(id, { count: 0, loggedAt: Number.NEGATIVE_INFINITY });
    return this.#seen.get(id)!;
  }

  /** Notes if the store has stopped recording. A new leader sees that from the changes that are left behind. */
  checkRecording(reader: HistoryReader): void {
    const { declaration, recordedSince } = reader;
    const seen = this.#seenOf(declaration.id);
    if (seen.recordedSince === undefined) {
      const [oldest] = reader.changes(0, 1);
      seen.recordedSince = oldest && oldest[0] <= recordedSince ? 0 : recordedSince;
    }
    if (seen.recordedSince !== recordedSince) this.note(declaration, recordedSince, 'unrecorded');
    seen.recordedSince = recordedSince;
  }

  note({ id, prefix, isKept }: Declaration, floor: number, reason: keyof typeof reasons): void {
    const { replica } = this.#executor;
    const seen = this.#seenOf(id);
    if (isKept) seen.count++;
    if (!(isKept && reason === 'unrecorded') && replica.now() < seen.loggedAt + logIntervalMs) return;
    seen.loggedAt = replica.now();
    const name = clientKey(prefix) === '' ? 'all keys' : JSON.stringify(clientKey(prefix));
    const place = databaseOf(prefix) === 0 ? '' : ` in database ${databaseOf(prefix)}`;
    const add = `distributed history add ${clientKey(prefix) === '' ? '--all' : name}${place && ` --db ${databaseOf(prefix)}`}`;
    const text = `the history of ${name}${place} now begins at revision ${floor}, because ${reasons[reason](add)}`;
    if (isKept) replica.options.log('warn', text, { event: 'history.lost' });
    else replica.options.log('info', text, { event: 'history.shrunk' });
  }
}
