/** Hooks through which a test checker watches a running node. They must not modify their arguments. */
import type { Raft } from '../raft/raft.js';
import type { LogReader, Message, Ready } from '../raft/types.js';
import type { Store } from '../store/store.js';

export interface NodeObserver {
  /** Called when Raft starts with the recovered log entries, all of which count as persisted. */
  began(raft: Raft, log: LogReader): void;
  /** Called before Raft receives a message. */
  received(message: Message): void;
  /** Called before the node processes a Ready. */
  ready(raft: Raft, ready: Ready): void;
  /** Called when the log reports the term and vote as durable, before any message of that Ready is sent. */
  saved(raft: Raft): void;
  /** Called when the log reports all entries up to this one as durable. */
  persisted(index: number, term: number): void;
  /** Called when a snapshot has durably replaced the log up to this entry. */
  installed(index: number, term: number): void;
  /** Called after the store applies entries or loads a snapshot. */
  applied(store: Store): void;
  /** Called when the leader executes a request from the holder of its reservation. */
  reserved?(verb: string): void;
}
