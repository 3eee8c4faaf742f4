/**
 * A test imports this into a node process (`node --import`), to measure how much JavaScript heap the process allocates.
 * It uses V8's sampling heap profiler, which also counts objects that were collected since. The test sends `start` and
 * `stop` over the process channel. The answer to `stop` is the number of bytes allocated in between, the functions that
 * allocated most, and how often V8 marked the whole heap.
 */
import { Session } from 'node:inspector';
import { constants, PerformanceObserver } from 'node:perf_hooks';

const SAMPLING_INTERVAL_BYTES = 16_384;
const session = new Session();
session.connect();

let marked = 0;
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries()) if (detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR) marked++;
}).observe({ entryTypes: ['gc'] });

/** Adds up the tree. `places` gets the bytes by function. */
function total(node, places) {
  const { functionName, url, lineNumber } = node.callFrame;
  const place = `${functionName || '(anonymous)'} ${url.split('/').slice(-2).join('/')}:${lineNumber + 1}`;
  places.set(place, (places.get(place) ?? 0) + node.selfSize);
  return node.children.reduce((sum, child) => sum + total(child, places), node.selfSize);
}

process.on('message', (request) => {
  if (request === 'start') {
    marked = 0;
    session.post('HeapProfiler.startSampling', {
      samplingInterval: SAMPLING_INTERVAL_BYTES,
      includeObjectsCollectedByMajorGC: true,
      includeObjectsCollectedByMinorGC: true,
    });
    process.send?.({ started: true });
  } else if (request === 'stop') {
    session.post('HeapProfiler.stopSampling', (error, result) => {
      if (error) throw error;
      const places = new Map();
      const bytes = total(result.profile.head, places);
      const top = [...places].sort((a, b) => b[1] - a[1]).slice(0, 25);
      process.send?.({ bytes, top, marked });
    });
  }
});
process.channel?.unref();
