/**
 * A process of the load generator. It receives its options as one message, says when it is ready, begins at the next
 * message, replies with the result, and ends.
 */

import { type LoadOptions, runLoad } from './load.js';

async function run(options: LoadOptions, ready: () => Promise<void>) {
  const load: { runLoad: typeof runLoad } = options.module ? await import(options.module) : { runLoad };
  return load.runLoad(options, ready);
}

process.once('message', (options: LoadOptions) => {
  const ready = () =>
    new Promise<void>((resolve) => {
      process.once('message', () => resolve());
      process.send?.({ ready: true });
    });
  run(options, ready).then(
    (result) => process.send?.({ result }, () => process.exit(0)),
    (error: unknown) => {
      const message = error instanceof Error ? error.message : String(error);
      process.send?.({ error: message }, () => process.exit(1));
    },
  );
});
process.on('disconnect', () => process.exit(1));
