/** The limits of etcd's port. docs/guides/etcd.md lists them. */
import { MIB } from '../../shared/base/sizes.js';

/** etcd's own limits: on a request, on a message of gRPC, and on the operations of a branch. */
export const maxRequestBytes = 1.5 * MIB;
export const maxMessageBytes = 2 * MIB;
export const maxOperations = 128;
/** All operations and comparisons of a transaction, with the nested ones. */
export const maxNestedOperations = 4_096;
export const minLeaseSeconds = 2;
export const maxLeaseSeconds = 9e9;

/** The size of a message before a login, and of one in a stream, which has at most the two keys of a range. */
export const maxLoginBytes = 4_096;
export const maxStreamedBytes = 40 * 1024;

/** The open calls of a node. Beyond them, each connection may still have a few, so that no client shuts others out. */
export const maxCalls = 20_000;
export const guaranteedCalls = 4;
export const maxCallsPerConnection = 10_000;
/** The requests of one stream that wait for the cluster. */
export const maxQueuedRequests = 50_000;
/** The input that may be buffered in calls which wait for memory. */
export const maxWaitingBytes = 32 * MIB;
/** A watcher counts once more for each `bytesPerWatcher` of its range. */
export const maxWatchers = 100_000;
export const bytesPerWatcher = 512;

export const tokenMs = 3_600_000;
