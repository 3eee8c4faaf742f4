/**
 * The other client of large.mjs. It has a thread of its own, so that the work of the libraries does not count as a
 * wait. It posts a message once it is connected, and answers a message with its longest waits, in ms.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { parentPort, workerData } from 'node:worker_threads';
import { Redis } from 'ioredis';

let isStopped = false;
parentPort.once('message', () => (isStopped = true));

async function longestWait(client, command) {
  let longest = 0;
  do {
    const began = performance.now();
    await client.call(...command);
    longest = Math.max(longest, performance.now() - began);
    await sleep(10);
  } while (!isStopped);
  return [command[0], Math.round(longest)];
}

const commands = [['ping'], ['get', 'probe:read'], ['set', 'probe:written', 'value']];
const clients = commands.map(() => new Redis(workerData));
await Promise.all(clients.map((client) => client.ping()));
parentPort.postMessage('ready');
parentPort.postMessage(Object.fromEntries(await Promise.all(commands.map((one, at) => longestWait(clients[at], one)))));
