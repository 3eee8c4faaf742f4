/** Tells a handler that obeys its signal from one that merely copies or logs it. */
import { inspect } from 'node:util';

const members = ['aborted', 'reason', 'throwIfAborted', 'addEventListener', 'onabort'];

function intercept(signal: AbortSignal, onUse: () => void): AbortSignal {
  const prototype = Object.getPrototypeOf(signal);
  for (const name of members)
    Object.defineProperty(signal, name, {
      configurable: true,
      get() {
        onUse();
        return Reflect.get(prototype, name, signal);
      },
      set(value) {
        onUse();
        Reflect.deleteProperty(signal, name);
        Reflect.set(signal, name, value);
      },
    });
  return Object.defineProperty(signal, inspect.custom, { value: () => 'AbortSignal' });
}

/** Some runtimes read a signal in native code, which bypasses these getters. */
function probeRuntime(): boolean {
  let isNoticed = false;
  AbortSignal.any?.([intercept(new AbortController().signal, () => (isNoticed = true))]);
  return isNoticed;
}

/** Probed at the first use, so that loading the package needs no `AbortSignal`, which a sandbox may lack. */
let noticesRuntime: boolean | undefined;

/** Calls `onUse` when anything looks at the signal's state or listens to it; at once if that cannot be noticed. */
export function onSignalUse(signal: AbortSignal, onUse: () => void): void {
  noticesRuntime ??= probeRuntime();
  if (noticesRuntime) intercept(signal, onUse);
  else onUse();
}
