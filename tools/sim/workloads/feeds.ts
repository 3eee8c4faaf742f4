/**
 * Workload: a continuous backup. It loads a backup into a store of its own, and then applies the log feed of one node
 * after the other. At each mark its state hash must be that of the node, and the first mark of a feed must hold all
 * writes that were acknowledged before the feed was asked for. When the log has moved on, it takes the next backup.
 */
import { readHeader } from '../../../src/core/log/record.js';
import type { Mark } from '../../../src/core/replica/backup/feed.js';
import type { Backup } from '../../../src/core/replica/backup/file.js';
import { applyStaged, stageEntry } from '../../../src/core/replica/restore/replay.js';
import type { Store } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { SeededRandom } from '../../../src/testing/sim/random.js';
import { Violation } from '../check/violation.js';
import { FeedClient } from '../feed-client.js';
import type { WorkloadContext } from './worker.js';

const maxFeedMs = 4_000;
const restMs = 100;

/** Called when a feed is asked for. Returns a check of the state at its first mark, which throws Violation. */
type Expectation = (name: string) => (store: Store) => void;

export class Feeds {
  marks = 0;
  readonly #context: WorkloadContext;
  readonly #random: SeededRandom;
  readonly #expect: Expectation;
  #isFollowing = false;

  constructor(context: WorkloadContext, seed: number | string, expect: Expectation) {
    this.#context = context;
    this.#random = new SeededRandom(`${seed}/feeds`);
    this.#expect = expect;
  }

  /** Follows the log from this backup on, unless it follows already. */
  async offer(open: () => Promise<Backup>): Promise<void> {
    if (this.#isFollowing) return;
    this.#isFollowing = true;
    const { header, chunks } = await open();
    const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 0, seed: new Uint8Array(16) });
    store.loadBegin();
    for await (const chunk of chunks) store.loadChunk(chunk);
    const outcome = store.loadEnd(header.state);
    if (outcome !== 'ok') throw new Violation('backup', `the backup of entry ${header.state.applied}: ${outcome}`);
    this.#follow(header.cluster, store);
  }

  #follow(cluster: string, store: Store): void {
    if (this.#context.over) return;
    const { stage } = this.#context;
    const { timers } = stage.cluster.clients;
    const node = this.#random.pick(stage.nodes);
    const name = `the feed of node ${node.id} that began at ${stage.world.now.toFixed(1)}`;
    const check = this.#expect(name);
    const timer = timers.after(this.#random.between(0, maxFeedMs), () => client.close());
    const client = new FeedClient(stage.cluster, node, {
      from: { cluster, after: store.applied },
      onMark: (mark, entries) => {
        try {
          replay(store, mark, entries, name);
          if (client.marks.length === 1) check(store);
          this.marks++;
        } catch (error) {
          stage.fail(error as Error);
        }
      },
      onClose: () => {
        timer.cancel();
        if (client.answer?.code) this.#isFollowing = false;
        else timers.after(restMs, () => this.#follow(cluster, store));
      },
    });
  }
}

function replay(store: Store, mark: Mark, entries: readonly Uint8Array[], name: string): void {
  for (const bytes of entries) stageEntry(store, { ...readHeader(bytes), bytes });
  applyStaged(store);
  const { applied, stateHash } = store.stats();
  if (applied !== mark.index || stateHash !== mark.stateHash)
    throw new Violation('backup', `${name} leads to ${stateHash} at entry ${applied}, not to ${JSON.stringify(mark)}`);
}
