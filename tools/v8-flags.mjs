/**
 * V8 flags for processes that simulate many nodes. Each node that starts creates its functions anew, and V8 would
 * optimise all of them at once: a third of the whole work, for code that soon dies. With these flags it waits longer.
 * Node.js 24 rejects the last two.
 */
export const compilerFlags = [
  '--always-sparkplug',
  ...(process.version.startsWith('v20.') ? ['--max-bytecode-size-for-early-opt=0', '--interrupt-budget=200000'] : []),
];

/** Most objects of a simulation live for a short time. These flags work only on the command line. */
export const heapFlags = ['--min-semi-space-size=16', '--max-semi-space-size=64'];
