import { EntryType } from '../../../src/core/store/store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { atVersion } from './rounds.js';

/** A connection to a store without a node. */
export class Talk {
  readonly h: Harness;
  readonly c: number;

  constructor(h = new Harness(new WasmStore(testOptions()))) {
    this.h = atVersion(h);
    this.c = h.open();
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
