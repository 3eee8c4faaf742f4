/**
 * Compiles each script once.
 *
 * Invariant: the steps of a run do not depend on what the cache holds, or the simulation would not be deterministic. So
 * compiling is free up to `freeSteps`, hit or miss. A script that needs more is compiled for each run, and pays for all
 * of it.
 */
import { Budget, Overrun } from '../budget/budget.js';
import { compile } from './compiler.js';
import type { Machine } from './machine.js';
import type { LuaFunction } from './values.js';

/** Compile steps that are not charged: about 15,000 tokens, three times BullMQ's longest script. */
const defaultFreeSteps = 1_000_000;
const maxBytes = 32 * 1024 ** 2;
/** Estimated memory of a compiled script: per compile step, and per cache entry. */
const bytesPerStep = 4;
const bytesPerEntry = 1_024;

interface CachedScript {
  /** Undefined if compiling takes more than `freeSteps`, so the script is compiled for each run. */
  readonly main: LuaFunction | undefined;
  readonly bytes: number;
}

export class ScriptCache {
  readonly #machine: Machine;
  readonly #chunk: string;
  readonly #freeSteps: number;
  /** By source, the least recently used first. */
  readonly #entries = new Map<string, CachedScript>();
  #bytes = 0;

  /** `chunk` is the script's name in error messages. */
  constructor(machine: Machine, chunk: string, freeSteps = defaultFreeSteps) {
    this.#freeSteps = freeSteps;
    this.#machine = machine;
    this.#chunk = chunk;
  }

  /** Resets the machine for a run of this script, and returns its function. Throws a LuaError for a syntax error. */
  load(source: string, budget: Budget): LuaFunction {
    const entry = this.#entries.get(source) ?? budget.compiling(() => this.#add(source, budget));
    // Reinsert with this string as the key, so that the next lookup can compare pointers instead of characters.
    this.#entries.delete(source);
    this.#entries.set(source, entry);
    const { main } = entry;
    this.#machine.reset(budget);
    if (!main) return compile(source, this.#machine, this.#chunk);
    // Register the script as the first Lua chunk, which is the position that it had when it was compiled.
    this.#machine.addChunk(this.#chunk);
    return main;
  }

  #add(source: string, { isLate }: Budget): CachedScript {
    const budget = new Budget(this.#freeSteps, undefined, isLate);
    let main: LuaFunction | undefined;
    try {
      this.#machine.reset(budget);
      main = compile(source, this.#machine, this.#chunk);
    } catch (error) {
      if (!(error instanceof Overrun && budget.steps > this.#freeSteps)) throw error;
    }
    const entry = { main, bytes: bytesPerEntry + source.length + (main ? bytesPerStep * budget.steps : 0) };
    this.#bytes += entry.bytes;
    for (const [oldest, { bytes }] of this.#entries) {
      if (this.#bytes <= maxBytes) break;
      this.#entries.delete(oldest);
      this.#bytes -= bytes;
    }
    return entry;
  }
}
