import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { contract } from './contract.js';
import { spillAll } from './harness.js';

contract('WasmStore, every value spilled', (options) => new WasmStore({ ...options, arenas: spillAll }, 'debug'));
