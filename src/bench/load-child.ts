/**
 * A process of the load generator. It receives its options as one message, says when it is ready, begins at the next
 * message, replies with the result, and ends.
 */

import { runQueueLoad } from './compare/queues.js';
import { type LoadOptions, runLoad } from './load.js';

process.once('message', (options: LoadOptions) => {
  const ready = () =>
    new Promise<void>((resolve) => {
      process.once('message', () => resolve());
      process.send?.({ ready: true });
    });
  (options.queue ? runQueueLoad(options.queue, options, ready) : runLoad(options, ready)).then(
    (result) => process.send?.({ result }, () => process.exit(0)),
    (error: unknown) => {
      const message = error instanceof Error ? error.message : String(error);
      process.send?.({ error: message }, () => process.exit(1));
    },
  );
});
process.on('disconnect', () => process.exit(1));
