/** The Lua scripts that the load generator can run. Their replies are integers, which `RespCodec` reads. */
import { sha1 } from '../../shared/env/sha1.js';
import { respRequest } from '../../shared/protocol/resp-client.js';

/** KEYS[1] is a counter, ARGV[1] the number of keys of the load, and ARGV[2] a value. */
const sources = {
  /** Models adding a job to a queue: all clients contend for one key, and write another, undeclared key. */
  'counter script': `
    local n = redis.call('incr', KEYS[1])
    redis.call('set', KEYS[1] .. ':' .. n % ARGV[1], ARGV[2])
    return n`,
  /** Reads every key of the load. */
  'script of 100,000 GETs': `
    local bytes = 0
    for i = 0, ARGV[1] - 1 do bytes = bytes + #redis.call('get', string.format('bench:%08d', i)) end
    return bytes`,
} as const;
export type LoadScript = keyof typeof sources;

const bytesOf = (...args: readonly string[]): Buffer => Buffer.from(respRequest(args), 'latin1');

export const scriptLoad = (script: LoadScript): Buffer => bytesOf('SCRIPT', 'LOAD', sources[script]);

export const scriptRequest = (script: LoadScript, keys: number, value = ''): Buffer =>
  bytesOf('EVALSHA', sha1(sources[script]), '1', 'bench:counter', String(keys), value);
