import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { contract } from './contract.js';

contract('WasmStore, debug', (options) => new WasmStore(options, 'debug'));
