/**
 * What a checker can watch in a running node. A checker must not change what it gets, and returns nothing to the node.
 */
import type { Raft } from '../raft/raft.js';
import type { LogReader, Message, Ready } from '../raft/types.js';
import type { Store } from '../store/store.js';

export interface NodeObserver {
  /** Raft begins with the entries that the log has recovered, all of which count as persisted. */
  began(raft: Raft, log: LogReader): void;
  /** Raft is about to receive this message. */
  received(message: Message): void;
  /** What Raft asks for, just before the node does it. */
  ready(raft: Raft, ready: Ready): void;
  /**
   * The disk holds Raft's term and vote, according to the log. The node has not sent any message of the same Ready yet.
   */
  saved(raft: Raft): void;
  /** The disk holds everything up to this entry, according to the log. */
  persisted(index: number, term: number): void;
  /** A snapshot of everything up to this entry has durably replaced the log up to there. */
  installed(index: number, term: number): void;
  /** The store has applied entries, or loaded a snapshot. */
  applied(store: Store): void;
  /** As the leader, the node carries out a request of the holder of its reservation. */
  reserved?(verb: string): void;
}
