/**
 * The benchmarks that users run:
 *
 * - `distributed bench store` compares the two stores and a bare map on the same bytes (store.ts).
 * - `distributed bench cluster` runs closed-loop clients against a cluster, and optionally a bare Node.js server
 *   (cluster.ts).
 *
 * `npm run bench:compare` measures a cluster beside etcd and Redis (tools/compare/). It is not part of the package.
 *
 * All follow the same rules. They measure the candidates in turn, so that a disturbance affects all of them. They
 * create the data before the measurement starts. Every report names the machine. The store benchmark also compares all
 * replies before it measures.
 */
export { benchCluster } from './cluster.js';
export { benchStore } from './store.js';
