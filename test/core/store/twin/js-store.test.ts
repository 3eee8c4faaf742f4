import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { contract } from '../contract.js';

contract('JsStore', (options) => new JsStore(options));
