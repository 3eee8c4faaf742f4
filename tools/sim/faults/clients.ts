/** Faults of clients. A node may refuse them and close their connections, but other clients must not suffer. */
import type { SimClient } from '../../../src/testing/sim/client.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault } from './fault.js';

/** The first bytes of other protocols. */
const greetings = [
  'GET / HTTP/1.1\r\nHost: x\r\n\r\n',
  '*1\r\n$4\r\nPING\r\n',
  '\x16\x03\x01\x02\x00\x01\x00\x01\xfc',
  '\0\0\0\0',
];

/** Creates a fault that opens a connection to some node, and closes it at the end. */
function connectionFault(
  name: string,
  behave: (client: SimClient, random: SeededRandom, stage: Stage) => void,
): FaultKind {
  return nodeFault(name, (stage, random, node) => {
    const client = stage.cluster.client(node);
    behave(client, random, stage);
    return () => client.close();
  });
}

const line = (text: string): Uint8Array => Buffer.from(`${text}\n`);

/** Makes the ordinary clients misbehave now and then, until the fault ends. */
function enableMisbehavior(stage: Stage, what: keyof Stage['rude']): Heal {
  stage.rude[what] = 0.4;
  return () => {
    stage.rude[what] = 0;
  };
}

function sendGarbage(client: SimClient, random: SeededRandom): void {
  if (random.chance(0.4)) client.sendRaw(Buffer.from(random.pick(greetings), 'latin1'));
  client.sendRaw(random.bytes(random.integer(1, 3_000)));
}

/** Sends the first bytes of a peer, and then random ones. */
function falsePeer(client: SimClient, random: SeededRandom): void {
  client.sendRaw(Buffer.concat([Buffer.from([0xd1, 0x44, 0x53, 0x54]), random.bytes(random.integer(8, 400))]));
}

export const clientFaults: readonly FaultKind[] = [
  {
    name: 'client vanishes in COMMIT',
    countsItself: true,
    inject: (stage) => enableMisbehavior(stage, 'vanishInCommit'),
  },
  { name: 'idle transactions', countsItself: true, inject: (stage) => enableMisbehavior(stage, 'idleInTransaction') },
  connectionFault('half a line', (client, random) => {
    client.sendRaw(Buffer.from('SET junk half'.slice(0, random.integer(1, 13))));
    if (random.chance(0.5)) client.end();
  }),
  connectionFault('garbage bytes', sendGarbage),
  connectionFault('garbage from a peer', falsePeer),
  connectionFault('client that does not read', (client, random) => {
    client.pause();
    const text = `MGET ${'junk-counter '.repeat(200)}`;
    for (let n = random.integer(100, 600); n > 0; n--) client.sendRaw(line(text));
  }),
  connectionFault('huge pipeline', (client, random) => {
    const lines = Array.from({ length: random.integer(200, 2_000) }, (_, n) =>
      n % 3 === 0 ? `SET junk ${n}` : n % 3 === 1 ? 'INCR junk-counter' : 'GET junk',
    );
    client.sendRaw(line(lines.join('\n')));
  }),
  connectionFault('huge values', (client, random) => {
    for (let n = random.integer(1, 3); n > 0; n--)
      client.sendRaw(line(`SET junk ${'x'.repeat(random.integer(1_000, 60_000))}`));
  }),
  connectionFault('many connections', (client, random, stage) => {
    client.sendRaw(line('PING'));
    const node = stage.running(random);
    if (!node) return;
    const more = Array.from({ length: random.integer(5, 40) }, () => stage.cluster.client(node));
    for (const each of more) each.sendRaw(line('BEGIN\nGET junk\nSET junk 1'));
    stage.world.schedule(random.between(1, 800), undefined, 'leave', () => {
      for (const each of more) each.close();
    });
  }),
];
