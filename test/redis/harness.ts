/** A store alone, on which all commands of RESP connections work that the kernel executes. */
import { defaultLimits, EntryType, type StoreLimits } from '../../src/store/store.js';
import { WasmStore } from '../../src/store/wasm-store.js';
import { Harness, testOptions } from '../store/harness.js';
import { configPayload, u64 } from '../store/payloads.js';

/** Its wall clock goes on like log time, as a leader's does. */
class Clocked extends Harness {
  override commit(...entry: Parameters<Harness['commit']>): void {
    this.wallMs = 1_000_000_000_000 + this.logTime;
    super.commit(...entry);
  }
}

export function withSteps(limits: Partial<StoreLimits> = {}, heapBytes?: number, version = 2n): Harness {
  const harness = new Clocked(new WasmStore({ ...testOptions(), limits: { ...defaultLimits, ...limits }, heapBytes }));
  harness.commitPayload(configPayload({ key: 'version', value: u64(version) }), EntryType.config);
  harness.applyAll();
  return harness;
}
