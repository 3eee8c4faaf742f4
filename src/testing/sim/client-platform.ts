/** Lets the client of `connect` run on a simulated host. */
import { type Address, formatAddress } from '../../client/address.js';
import type { Platform, Wire } from '../../client/core/platform.js';
import { LineSplitter } from '../../client/lines.js';
import type { Env } from '../../shared/env/env.js';
import type { World } from './world.js';

/** Creates a simulated client platform. `env` is called per connection. Promise callbacks run after each event. */
export function clientPlatform(world: World, env: () => Env): Platform {
  const { clock, timers, random } = env();
  const withPromiseFlush = (callback: () => void) => (): void => {
    world.settlesNext = true;
    callback();
  };
  return {
    now: () => clock.monotonic(),
    after: (ms, callback) => timers.after(ms, withPromiseFlush(callback)),
    defer: (callback) => timers.defer(withPromiseFlush(callback)),
    afterInput: (callback) => timers.defer(withPromiseFlush(callback)),
    random: () => random.float(),
    open: (address, timeoutMs) => open(world, env(), address, timeoutMs),
  };
}

function open(world: World, { clock, timers, network }: Env, address: Address, timeoutMs: number): Promise<Wire> {
  return new Promise((resolve, reject) => {
    let handlers: Parameters<Wire['on']>[0] | undefined;
    const end = (reason: string): void => {
      const lastHandlers = handlers;
      world.settlesNext = true;
      wire.close();
      reject(new Error(`${formatAddress(address)}: ${reason}`));
      lastHandlers?.closed(reason);
    };
    const timer = timers.after(timeoutMs, () => end(`no connection within ${timeoutMs} ms`));
    const socket = network.dial(address.host, address.port, () => {
      world.settlesNext = true;
      timer.cancel();
      resolve(wire);
    });
    const lines = new LineSplitter(Number.POSITIVE_INFINITY, { line: (line) => handlers?.reply(line), tooLong() {} });
    const wire: Wire = {
      address,
      heardMs: clock.monotonic(),
      on(newHandlers) {
        handlers = newHandlers;
      },
      send: (bytes) => socket.write(bytes),
      pause: () => socket.pause(),
      resume: () => socket.resume(),
      close() {
        handlers = undefined;
        timer.cancel();
        socket.destroy();
      },
    };
    socket.on({
      data(bytes) {
        world.settlesNext = true;
        wire.heardMs = clock.monotonic();
        lines.push(Buffer.from(bytes));
      },
      end: () => end('the server closed the connection'),
      drain() {},
      close: (error) => end(error?.message ?? 'the connection was closed'),
    });
  });
}
