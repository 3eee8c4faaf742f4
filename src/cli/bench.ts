/** Runs `distributed bench`. On an existing cluster, it writes only new keys and deletes them afterwards. */
import { randomBytes } from 'node:crypto';
import { benchCluster, benchStore } from '../apps/bench/bench.js';
import type { BenchClusterOptions } from '../apps/bench/cluster.js';
import type { BenchStoreOptions } from '../apps/bench/store.js';
import { withInvocation } from '../apps/terminal/call.js';
import { printNotice } from '../apps/terminal/report.js';
import { onSignals } from '../apps/terminal/signals.js';
import { type Address, formatAddress } from '../client/address.js';
import { deletePrefix } from '../client/db/prefixes.js';
import { useLogin } from '../client/login.js';
import { useTls } from '../client/tls.js';
import { terminalPaint } from './display/style.js';
import { withCluster } from './verbs/cluster.js';

const interruptedCode = 130;
const exit = () => process.exit(interruptedCode);

/** Local nodes and their data end with this process. Its credentials are for another cluster. */
function prepareLocalNodes(): void {
  onSignals(exit, exit);
  useTls(undefined);
  useLogin(() => undefined);
}

export function runBenchStore(options: BenchStoreOptions): Promise<void> {
  prepareLocalNodes();
  return benchStore(options, terminalPaint());
}

/** Resolves with the exit code. */
export async function runBenchCluster(addresses: readonly Address[], options: BenchClusterOptions): Promise<number> {
  if (addresses.length === 0) {
    prepareLocalNodes();
    await benchCluster(addresses, options);
    return 0;
  }
  // Under `bench:`, so that a user with permissions for only that prefix can run the benchmark.
  const prefix = `bench:${randomBytes(4).toString('hex')}:`;
  const remedy = withInvocation(
    `to delete them: distributed del --at ${formatAddress(addresses[0]!)} --prefix ${prefix}`,
  );
  const interruption = new AbortController();
  onSignals(
    () => {
      printNotice(`stopping, and deleting the keys under ${prefix}`);
      interruption.abort();
    },
    () => {
      printNotice(`keys of the benchmark may remain; ${remedy}`);
      exit();
    },
  );
  const cleanUp = () =>
    deleteKeys(addresses, prefix).catch((error: Error) =>
      printNotice(`keys of the benchmark may remain: ${error.message}; ${remedy}`),
    );
  await benchCluster(addresses, options, { prefix, signal: interruption.signal, cleanUp });
  return interruption.signal.aborted ? interruptedCode : 0;
}

/** Deletes the prefix repeatedly until no key is left, as a node with `--read stale` may miss new keys at first. */
const deleteKeys = (at: readonly Address[], prefix: string): Promise<void> =>
  withCluster({ at }, async (core) => {
    while ((await deletePrefix(core, prefix)) > 0);
  });
