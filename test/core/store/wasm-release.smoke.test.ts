import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { contract } from './contract.js';

contract('WasmStore, release', (options) => new WasmStore(options, 'release'));
