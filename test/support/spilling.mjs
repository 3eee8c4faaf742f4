/** With `node --import` and the unbundled program: the node spills every value, whatever its memory limit is. */
import { defaultNodeOptions } from '../../dist/core/config/options.js';
import { WasmStore } from '../../dist/core/store/wasm-store.js';

const arenas = { bytes: 2 ** 30, segmentBytes: 2 ** 20, heapBudgetBytes: 0, isForced: true };
defaultNodeOptions.makeStore = (options) => new WasmStore({ ...options, arenas });
