/** The part of the WebAssembly API that the loader uses. The types of Node 20 do not declare it. */

export interface WasmMemory {
  /** Replaced by another object each time the memory grows. */
  readonly buffer: ArrayBuffer;
}

interface WasmGlobal {
  readonly value: number | bigint;
}

interface WasmApi {
  readonly Memory: new (size: { initial: number; maximum: number; shared: boolean }) => WasmMemory;
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (
    module: object,
    imports: Record<string, Record<string, unknown>>,
  ) => { readonly exports: Readonly<Record<string, unknown>> };
  readonly Global: new (...args: never[]) => WasmGlobal;
}

export const wasm = (globalThis as unknown as { readonly WebAssembly: WasmApi }).WebAssembly;
