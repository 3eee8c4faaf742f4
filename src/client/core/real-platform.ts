/** The `Platform` implementation for Node.js. */
import { channel } from 'node:diagnostics_channel';
import { hostname } from 'node:os';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { leaseClock } from '../../shared/base/lease-clock.js';
import { TEST_SERVER_CHANGE, type TestServerChange } from '../../shared/protocol/test-channel.js';
import { longestTimerMs } from '../connection.js';
import type { Platform } from './platform.js';

/** Read once, so that a test which replaces `Date` later does not seem to make the machine sleep. */
const wall = Date.now;

export const warn = (text: string): void => process.emitWarning(text, 'DistributedWarning');

export const realPlatform = (open: Platform['open']): Platform => ({
  identity: { host: hostname(), pid: process.pid },
  now: () => performance.now(),
  leaseNow: leaseClock({ monotonic: () => performance.now(), wall }),
  after(ms, callback) {
    const timer = setTimeout(callback, Math.min(Math.ceil(ms), longestTimerMs));
    return { cancel: () => clearTimeout(timer), keepAlive: (keeps) => void (keeps ? timer.ref() : timer.unref()) };
  },
  defer: (callback) => process.nextTick(callback),
  afterInput: (callback) => void setImmediate(callback),
  random: Math.random,
  warn,
  onTestServerChange(onChange) {
    const listener = (change: unknown) => onChange(change as TestServerChange);
    const changes = channel(TEST_SERVER_CHANGE);
    changes.subscribe(listener);
    return () => void changes.unsubscribe(listener);
  },
  open,
});
