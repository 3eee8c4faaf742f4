/** A store alone, on which all commands of RESP connections work that the kernel executes. */
import { defaultLimits, type StoreLimits } from '../../src/core/store/store.js';
import { WasmStore } from '../../src/core/store/wasm-store.js';
import { Harness, testOptions } from '../core/store/harness.js';
import { atVersion } from '../core/store/rounds.js';

/** Its wall clock goes on like log time, as a leader's does. */
class Clocked extends Harness {
  override commit(...entry: Parameters<Harness['commit']>): void {
    this.wallMs = 1_000_000_000_000 + this.logTime;
    super.commit(...entry);
  }
}

export function withSteps(limits: Partial<StoreLimits> = {}, heapBytes?: number): Harness {
  return atVersion(
    new Clocked(new WasmStore({ ...testOptions(), limits: { ...defaultLimits, ...limits }, heapBytes })),
  );
}
