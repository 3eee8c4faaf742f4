import { EntryType } from '../../src/store/store.js';
import { WasmStore } from '../../src/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { configPayload, u64 } from './payloads.js';

/** A connection to a store in a cluster at this data version. */
export class Talk {
  readonly h: Harness;
  readonly c: number;

  constructor(version = 2, h = new Harness(new WasmStore(testOptions()))) {
    this.h = h;
    this.c = h.open();
    h.commitPayload(configPayload({ key: 'version', value: u64(BigInt(version)) }), EntryType.config);
    h.applyAll();
  }

  /** The replies to lines that are sent one by one. */
  send(...lines: readonly string[]): string[] {
    return lines.map((line) => this.h.send(this.c, `${line}\n`).slice(0, -1));
  }

  pass(ms: number): void {
    this.h.logTime += ms - 1;
    this.h.commitPayload(new Uint8Array(0), EntryType.noop);
    this.h.applyAll();
  }
}
