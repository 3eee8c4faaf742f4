/**
 * `node patient.mjs PORT`: the first client of docs/reference/redis.md runs the longest script, while a copy of it
 * subscribes and sends nothing more. Prints the script's error, and how often a connection has ended.
 */
import { run } from './snippets.mjs';

const redis = await run('docs/reference/redis.md', 'redis', { ports: process.argv.slice(2) });
const subscriber = redis.duplicate();
await subscriber.subscribe('news');
// This script starts the thread, which takes seconds on a busy machine.
await redis.eval('for i = 1, 3e6 do end', 0);
let closes = 0;
for (const client of [redis, subscriber]) client.on('error', () => {}).on('close', () => closes++);
const error = await redis.eval('while true do end', 0).catch(({ message }) => message);
console.log(JSON.stringify({ error, closes }));
process.exit(0);
