/** A transaction with an error writes nothing, however it reaches the node. */
import { createInterface } from 'node:readline';
import { PassThrough } from 'node:stream';
import fc from 'fast-check';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { ClusterClient } from '../../src/cli/shell/cluster-client.js';
import { runPiped } from '../../src/cli/shell/pipe.js';
import { parseAddress } from '../../src/client/address.js';
import { Client } from '../../src/client/client.js';
import { Cluster, hangMs, until } from '../support/cluster.js';
import type { LineClient } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
let observer: LineClient;
let address: string;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  observer = await cluster.nodes[0]!.connect();
  address = cluster.nodes[0]!.address;
  await observer.askAll(['SET text x', 'HSET hash text x']);
});
afterAll(async () => {
  observer.close();
  await cluster.stop();
});

const cliOptions = () => ({ addresses: [parseAddress(address)], timeoutMs: hangMs, reconnectMs: hangMs });

/** Each sends the lines of one transaction, and resolves when all have been answered. */
const senders: Record<string, () => Promise<(lines: readonly string[]) => Promise<unknown>>> = {
  async 'a socket'() {
    const socket = await cluster.nodes[0]!.connect();
    onTestFinished(() => socket.close());
    return (lines) => socket.askAll(lines);
  },
  async Client() {
    const client = await Client.connect(address);
    onTestFinished(() => client.close());
    return async (lines) => {
      for (const line of lines) await client.line(line);
    };
  },
  async 'the prompt'() {
    const terminal = new PseudoTerminal(['cli', address], { DISTRIBUTED_HISTORY: '' });
    onTestFinished(() => terminal.kill());
    await terminal.shows('>');
    const prompts = () => terminal.screen.match(/^(\(\w+\))?>/gm)!.length;
    return async (lines) => {
      // An unknown command stops the input that is already there, so each line waits for its prompt.
      for (const line of lines) {
        const before = prompts();
        terminal.type(`${line}\r`);
        await until('the next prompt', hangMs, () => prompts() > before);
      }
    };
  },
  async 'a pipe that awaits each reply'() {
    return async (lines) => {
      const [input, output] = [new PassThrough(), new PassThrough()];
      const ended = runPiped(cliOptions(), input, output);
      const replies = createInterface(output)[Symbol.asyncIterator]();
      for (const line of lines) {
        input.write(`${line}\n`);
        if (typeof (await Promise.race([ended, replies.next()])) === 'number') return;
      }
      input.end();
      await ended;
    };
  },
};

const writes = ['SET w:a 1', 'INCR w:n', 'HSET w:h f 1', 'RPUSH w:l a', 'ZADD w:z 1 m', 'MSET w:a 2 w:b 2'];
const harmless = ['GET text', 'SET text y NX', 'HGETALL hash', 'KEYS w:', 'PING'];
const failures = [
  ...['INCR text', 'HINCRBY hash text 1', 'LPUSH text a', 'GET hash', 'SET w:a', 'SET w:a 1 EX never', 'SETT w:a 1'],
  ...['BEGIN', 'FLUSHALL', 'SELECT 1', 'SET w:a "\\q"', 'ROLLBACK now', 'REPLIES', 'SEQ 1 SET w:a 1'],
  ...['COMMIT now', 'COMMIT IFVALUE text'],
];
const transactions = fc.record({
  commands: fc.array(fc.constantFrom(...writes, ...harmless), { maxLength: 4 }),
  write: fc.constantFrom(...writes),
  failure: fc.constantFrom(...failures),
  place: fc.nat(),
  commit: fc.constantFrom('COMMIT', 'COMMIT IFVALUE text x', 'COMMIT WITH 3 SET w:final 1'),
});

it.for(Object.keys(senders))('through %s, one failing command keeps all others from being written', async (name) => {
  const send = await senders[name]!();
  const property = fc.asyncProperty(transactions, async ({ commands, write, failure, place, commit }) => {
    const body = [write, ...commands];
    await send(['BEGIN', ...body.toSpliced(place % (body.length + 1), 0, failure), commit]);
    expect(await observer.ask('KEYS w:')).toBe('[]');
    await send(['BEGIN', ...body, commit]);
    const keys = JSON.parse(await observer.ask('KEYS w:')) as string[];
    expect(keys).toContain(write.split(' ')[1]);
    await observer.ask(`DEL ${keys.join(' ')}`);
  });
  await fc.assert(property, { numRuns: name === 'the prompt' ? 15 : 60, endOnFailure: true });
});

it('the CLI and its node agree on whether a transaction is open', async () => {
  const boundaries = [
    ...['BEGIN', 'BEGIN', 'MULTI', 'BEGIN now', 'BEGN', 'BEGIN "', 'SEQ 1 BEGIN', 'SESSION', 'SET w:a 1', 'INCR text'],
    ...['COMMIT', 'EXEC', 'COMMIT;', 'COMMIT now', 'COMMIT IFVALUE "\\q" x', 'COMMIT IFVALUE text y', 'COMMIT WITH 9'],
    ...[`COMMIT WITH 1100 DEL${' k'.repeat(1_099)}`, 'SEQ 1 COMMIT', 'SEQ 0 COMMIT', 'SEQ x COMMIT'],
    ...['ROLLBACK', 'ROLLBACK now', 'SEQ 1 ROLLBACK'],
  ];
  const property = fc.asyncProperty(fc.array(fc.constantFrom(...boundaries), { maxLength: 5 }), async (lines) => {
    const replies: string[] = [];
    let onLastReply = () => {};
    const hasReplies = new Promise<void>((resolve) => (onLastReply = resolve));
    const reply = (line: Buffer) => replies.push(`${line}`) === lines.length + 1 && onLastReply();
    const client = new ClusterClient(cliOptions(), { reply, note() {}, drain() {}, quit() {}, unreachable() {} });
    await client.start();
    for (const line of [...lines, 'SET probe 1']) client.send(Buffer.from(line));
    await hasReplies;
    expect(await observer.ask('DEL probe'), replies.join('\n')).toBe(`(integer) ${client.lacksCommit ? 0 : 1}`);
    client.close();
  });
  await fc.assert(property, { numRuns: 400, examples: boundaries.map((line): [string[]] => [['BEGIN', line]]) });
});
