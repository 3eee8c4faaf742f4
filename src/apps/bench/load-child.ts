/**
 * A process of the load generator. It receives its options as one message, reports that it is ready, waits for `begin`,
 * replies with the result, and ends.
 *
 * It ignores signals, which reach the whole process group: its parent decides whether requests in flight get their
 * replies first. It ends with its parent.
 */

import { type LoadOptions, runLoad } from './load.js';
import type { ChildCommand } from './load-process.js';

async function run(options: LoadOptions, ready: () => Promise<void>, signal: AbortSignal) {
  const load: { runLoad: typeof runLoad } = options.module ? await import(options.module) : { runLoad };
  return load.runLoad(options, ready, signal);
}

process.once('message', (options: LoadOptions) => {
  const stopController = new AbortController();
  let begin = (): void => {};
  process.on('message', (command: ChildCommand) => (command === 'stop' ? stopController.abort() : begin()));
  const ready = () =>
    new Promise<void>((resolve) => {
      begin = resolve;
      process.send?.({ ready: true });
    });
  run(options, ready, stopController.signal).then(
    (result) => process.send?.({ result }, () => process.exit(0)),
    (error: unknown) => {
      const message = error instanceof Error ? error.message : String(error);
      process.send?.({ error: message }, () => process.exit(1));
    },
  );
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => {});
process.on('disconnect', () => process.exit(1));
