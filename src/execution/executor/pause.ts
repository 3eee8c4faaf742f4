/** Processes a command's arguments in slices, yielding to other clients, because there may be a million. */

import type { Env } from '../../shared/env/env.js';

/** The number of items per slice. Processing them takes a few milliseconds. */
export const itemsPerSlice = 4_096;

/** Lets the node's loop, and other clients, run. */
export const pause = ({ env }: { readonly env: Env }): Promise<void> =>
  new Promise((resolve) => env.timers.defer(resolve));

/** Calls `work` on consecutive slices of `items` and joins the results. The first slice starts synchronously. */
export async function inSlices<T, R>(
  node: { readonly env: Env },
  items: readonly T[],
  work: (some: readonly T[]) => readonly R[] | Promise<readonly R[]>,
): Promise<R[]> {
  const results: R[] = [];
  for (let at = 0; at < items.length; at += itemsPerSlice) {
    if (at > 0) await pause(node);
    results.push(...(await work(items.slice(at, at + itemsPerSlice))));
  }
  return results;
}
