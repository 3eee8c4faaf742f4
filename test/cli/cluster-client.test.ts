import { afterEach, describe, expect, it, vi } from 'vitest';
import { ClusterClient, type ClusterClientHandlers } from '../../src/cli/shell/cluster-client.js';
import { parseAddress } from '../../src/client/address.js';
import { until } from '../support/cluster.js';
import { seeded } from '../testing/sim/seeded.js';
import { FakeNode, type FakeState } from './fake-node.js';

const nodes: FakeNode[] = [];
const sessions: ClusterClient[] = [];
afterEach(() => {
  vi.useRealTimers();
  for (const session of sessions.splice(0)) session.close();
  for (const node of nodes.splice(0)) node.kill();
});

/** A cluster of fake nodes, each with the list of all members. */
async function fakes(
  count: number,
  sessions?: Map<string, Map<string, string>>,
): Promise<{ state: FakeState; members: FakeNode[] }> {
  const state: FakeState = { map: new Map(), ...(sessions ? { sessions } : {}) };
  const members: FakeNode[] = [];
  for (let i = 0; i < count; i++) members.push(await new FakeNode(state).start());
  for (const node of members) node.members = members;
  nodes.push(...members);
  return { state, members };
}

interface Talk {
  readonly session: ClusterClient;
  readonly replies: string[];
  readonly notes: string[];
  readonly events: string[];
  send(...lines: string[]): void;
  /** Waits until every line has an answer. */
  answered(): Promise<string[]>;
}

async function talk(addresses: readonly string[], timeoutMs?: number, reconnectMs = 3_000): Promise<Talk> {
  const replies: string[] = [];
  const notes: string[] = [];
  const events: string[] = [];
  const handlers: ClusterClientHandlers = {
    reply: (line) => replies.push(line.toString('latin1')),
    note: (text) => notes.push(text),
    drain: () => events.push('drain'),
    quit: () => events.push('quit'),
    unreachable: (reason) => events.push(`unreachable: ${reason}`),
  };
  const session = new ClusterClient({ addresses: addresses.map(parseAddress), timeoutMs, reconnectMs }, handlers);
  sessions.push(session);
  await session.start();
  return {
    session,
    replies,
    notes,
    events,
    send: (...lines) => {
      for (const line of lines) session.send(Buffer.from(line, 'latin1'));
    },
    answered: async () => {
      await until('all is answered', 10_000, () => session.unanswered === 0);
      return replies;
    },
  };
}

describe('the CLI’s connection to a cluster', () => {
  it('answers each line in order', async () => {
    const { members } = await fakes(1);
    const { send, answered } = await talk([members[0]!.address]);
    send('SET a 1', 'GET a', '', 'PING');
    expect(await answered()).toEqual(['OK', '"1"', 'ERR syntax empty line', 'PONG']);
  });

  it('names every address that does not answer', async () => {
    const { members } = await fakes(2);
    for (const node of members) node.kill();
    await expect(talk(members.map((m) => m.address))).rejects.toThrow(
      `no node answers: ${members[0]!.address}: connection refused; ${members[1]!.address}: connection refused`,
    );
  });

  it('refuses a server that does not speak the protocol', async () => {
    const { members } = await fakes(1);
    members[0]!.script = () => 'HTTP/1.1 400 Bad Request';
    await expect(talk([members[0]!.address])).rejects.toThrow(
      'not a node of Distributed (it answered "HTTP/1.1 400 Bad Request"); use the port of --port, not one for HTTP',
    );
  });

  it("reports the node's reason when a node refuses to serve it", async () => {
    const { members } = await fakes(1);
    members[0]!.script = () => 'ERR busy no slot for another connection';
    await expect(talk([members[0]!.address])).rejects.toThrow(`${members[0]!.address}: ERR busy no slot`);
  });

  it('does not report a connection when the next member has no leader', async () => {
    const { members } = await fakes(2);
    const { notes } = await talk([members[0]!.address]);
    cutOff(members[1]!);
    members[0]!.kill();
    await until('the client has reported it', 5_000, () => notes.length > 0);
    expect(notes[0]).toContain(`; trying ${members[1]!.address}, which knows no leader yet`);
  });

  it('fails over to a discovered member when its node dies, and tells the user', async () => {
    const { members } = await fakes(3);
    const { session, send, answered, notes } = await talk([members[0]!.address]);
    send('SET a 1');
    await answered();
    members[0]!.kill();
    await until('the client has reported it', 5_000, () => notes.length > 0);
    expect(notes[0]).toMatch(
      new RegExp(`^the connection to ${members[0]!.address} was lost \\(.*\\); connected to ${members[1]!.address}$`),
    );
    expect(session.address).toBe(members[1]!.address);
    send('GET a');
    expect(await answered()).toEqual(['OK', '"1"']);
  });

  it.each([
    ['{"requestTimeoutMs":60000}', 'GET a', 65_000],
    ['{}', 'GET a', 15_000],
    ['{}', 'CHANGES AFTER NOW WAIT 60000 a', 75_000],
    ['{}', 'changes after 1 skip 2 wait 20000 a', 35_000],
    ['{}', 'CHANGES AFTER 1 a WAIT 60000', 15_000],
  ])("derives its reply timeout from the node's request timeout: with %s, %s gets %i ms", async (status, request, limitMs) => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
    try {
      const { members } = await fakes(2);
      members[0]!.script = (line) => (line === 'STATUS' ? status : line === request ? 'silent' : undefined);
      members[1]!.script = (line) => (line === request ? '(nil)' : undefined);
      const { session, send, answered, notes } = await talk(members.map((member) => member.address));
      send(request);
      vi.advanceTimersByTime(limitMs - 1_000);
      // The checks that are due run after the pending input.
      await new Promise((resolve) => setImmediate(resolve));
      expect(session.address).toBe(members[0]!.address);
      vi.advanceTimersByTime(1_500);
      expect(await answered()).toEqual(['(nil)']);
      expect(notes[0]).toContain(`(no answer for ${limitMs} ms)`);
    } finally {
      vi.useRealTimers();
    }
  });

  it('waits for a node with stale reads to catch up after switching to it', async () => {
    const { members, state } = await fakes(3, new Map());
    state.stale = true;
    const { send, answered } = await talk([members[0]!.address]);
    send('SET a 1', 'GET a');
    await answered();
    members[0]!.kill();
    members[1]!.script = (line) => (line.startsWith('SESSION') ? 'ERR no-leader there is none' : undefined);
    members[2]!.script = (line) => (line === 'STATUS' ? '{"read":"stale","leader":null}' : undefined);
    send('GET a', 'GET a STALE', 'PING');
    expect((await answered()).slice(2)).toEqual([
      expect.stringMatching(
        /^ERR no-leader there is none; this node may be behind .*: GET key STALE reads what it has$/,
      ),
      '"1"',
      'PONG',
    ]);
    members[1]!.kill();
    send('MGET a', 'GET a', 'GET a');
    await answered();
    expect(members[2]!.received).toEqual(['SESSION 100', 'MGET a', 'GET a', 'GET a']);
  });

  it('resends unanswered reads, but never a write without a sequence number', async () => {
    const { members } = await fakes(2);
    members[0]!.script = (line) =>
      line === 'SET b 2' ? 'die' : /^(MEMBERS|STATUS)$/.test(line) ? undefined : 'silent';
    const { send, answered } = await talk([members[0]!.address]);
    members[0]!.script = (line) => (line === 'SET b 2' ? 'die' : undefined);
    send('GET a', 'SET b 2', 'GET b', 'PING', 'INCR c');
    const replies = await answered();
    expect(replies).toEqual([
      '(nil)',
      expect.stringMatching(/^UNKNOWN disconnected .* the write may still take effect$/),
      '(nil)',
      'PONG',
      expect.stringMatching(/^UNKNOWN disconnected /),
    ]);
    expect(members[1]!.received).toEqual(['GET b', 'PING']);
  });

  it('reports a transaction on a lost connection as rolled back, and does not send its remaining commands', async () => {
    const { members, state } = await fakes(2);
    const { send, answered, notes, replies } = await talk([members[0]!.address]);
    send('BEGIN', 'SET a 1');
    await answered();
    members[0]!.kill();
    await until('the client has reported it', 5_000, () => notes.length > 0);
    expect(notes[0]).toContain('; the open transaction was rolled back; connected to ');
    send('SET b 2', 'GET b', 'PING', 'COMMIT', 'SET c 3');
    await answered();
    expect(replies.slice(2)).toEqual([
      expect.stringMatching(/^ERR aborted /),
      expect.stringMatching(/^ERR aborted /),
      'PONG',
      expect.stringMatching(/^ERR aborted /),
      'OK',
    ]);
    expect([...state.map]).toEqual([['c', '3']]);
  });

  it('accepts BEGIN or ROLLBACK after a lost transaction', async () => {
    const { members, state } = await fakes(3);
    const { send, answered, notes, replies } = await talk([members[0]!.address]);
    send('BEGIN');
    await answered();
    members[0]!.kill();
    await until('the client has reported it', 5_000, () => notes.length === 1);
    send('BEGIN', 'SET a 1');
    await answered();
    members[1]!.kill();
    await until('the client has reported it again', 5_000, () => notes.length === 2);
    send('ROLLBACK', 'SET b 2');
    await answered();
    expect(replies).toEqual(['OK', 'OK', 'OK', 'OK', 'OK']);
    expect([...state.map]).toEqual([['b', '2']]);
  });

  it('reports UNKNOWN for a COMMIT that was in flight when the node died', async () => {
    const { members } = await fakes(2);
    members[0]!.script = (line) => (line === 'COMMIT' ? 'die' : undefined);
    const { send, answered } = await talk([members[0]!.address]);
    send('BEGIN', 'SET a 1', 'COMMIT', 'GET a');
    const replies = await answered();
    expect(replies.slice(0, 2)).toEqual(['OK', 'OK']);
    expect(replies[2]).toMatch(/^UNKNOWN disconnected /);
    expect(replies[3]).toBe('(nil)');
    send('SET z 0');
    await answered();
    members[1]!.script = (line) => (line === 'SET a 1' ? 'die' : undefined);
    await members[0]!.start();
    members[0]!.script = () => undefined;
    send('BEGIN', 'SET a 1', 'GET a', 'COMMIT', 'GET a');
    await answered();
    expect(replies.slice(5)).toEqual([
      'OK',
      // This COMMIT was still waiting for the earlier replies, so its outcome is known.
      ...Array.from({ length: 3 }, () => expect.stringMatching(/^ERR aborted /)),
      '(nil)',
    ]);
  });

  it('aborts the rest of a transaction that is lost while its lines are in flight', async () => {
    const { members, state } = await fakes(2);
    members[0]!.script = (line) => (line === 'SET a 1' ? 'die' : undefined);
    const { send, answered, notes, replies } = await talk([members[0]!.address]);
    send('BEGIN', 'SET a 1', 'SET b 2');
    await until('it is lost', 5_000, () => notes.length > 0);
    send('SET c 3', 'COMMIT', 'GET c');
    await answered();
    expect(replies.map((reply) => reply.split(' ')[1] ?? reply)).toEqual([
      'OK',
      'aborted',
      'aborted',
      'aborted',
      'aborted',
      '(nil)',
    ]);
    expect(state.map.size).toBe(0);
  });

  it('times out on an unresponsive node', async () => {
    // Fake timers keep a busy machine from making the other nodes look unresponsive.
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
    const { members } = await fakes(2);
    const { send, answered, session, replies } = await talk([members[0]!.address], 300);
    send('SET z 0');
    await answered();
    replies.length = 0;
    members[0]!.script = () => 'silent';
    send('GET a', 'SET a 1');
    await until('the node has the read', 10_000, () => members[0]!.received.some((line) => line.endsWith('GET a')));
    vi.advanceTimersByTime(450);
    await answered();
    expect(replies[0]).toBe('(nil)');
    expect(replies[1]).toMatch(/^UNKNOWN disconnected /);
    expect(session.address).toBe(members[1]!.address);
  });

  it('returns an error for each line while no node answers, and reconnects for the next line', async () => {
    const { members } = await fakes(2);
    const { send, answered, events, replies } = await talk([members[0]!.address], 10_000, 200);
    for (const node of members) node.kill();
    send('GET a', 'SET a 1', 'BEGIN', 'SET b 2');
    await answered();
    expect(replies[0]).toMatch(/^ERR unreachable no node answers: .*; nothing was done$/);
    expect(replies.slice(1).every((reply) => /^(ERR|UNKNOWN) /.test(reply))).toBe(true);
    await until('it says so', 5_000, () => events.some((event) => event.startsWith('unreachable: ')));
    await members[1]!.start();
    send('SET c 3', 'ROLLBACK', 'SET d 4');
    await answered();
    expect(replies.slice(4)).toEqual([expect.stringMatching(/^ERR /), 'OK', 'OK']);
  });

  it('stops waiting when the user interrupts it', async () => {
    const { members } = await fakes(2);
    const { session, send, answered, replies } = await talk([members[0]!.address]);
    send('SET z 0');
    await answered();
    replies.length = 0;
    members[0]!.script = () => 'silent';
    send('GET a', 'SET a 1');
    session.interrupt();
    expect(await answered()).toEqual([
      expect.stringMatching(/^ERR interrupted /),
      expect.stringMatching(/^UNKNOWN disconnected /),
    ]);
  });

  it('ends with QUIT, and sends nothing after it', async () => {
    const { members, state } = await fakes(1);
    const { send, events, replies } = await talk([members[0]!.address]);
    send('SET a 1', 'QUIT', 'SET b 2');
    await until('it ends', 5_000, () => events.includes('quit'));
    expect(replies).toEqual(['OK', 'OK']);
    await until('the connection is closed', 5_000, () => members[0]!.connections === 0);
    expect(state.map.has('a')).toBe(true);
  });

  it('signals backpressure while many lines are unanswered, and reports when it has drained', async () => {
    const { members } = await fakes(1);
    const { session, send, answered, events } = await talk([members[0]!.address]);
    const lines = Array.from({ length: 4_096 }, () => 'PING');
    send(...lines);
    expect(session.full).toBe(true);
    await answered();
    expect(session.full).toBe(false);
    expect(events).toEqual(['drain']);
  });
});

describe('a connection to a cluster that supports sessions', () => {
  /** Fake nodes that know sessions, and a connection to the first. */
  async function sequenced(count = 2) {
    const sessions = new Map<string, Map<string, string>>();
    const { members, state } = await fakes(count, sessions);
    return { sessions, members, state, ...(await talk([members[0]!.address])) };
  }

  it('resends an unanswered write, which takes effect once and gets its original reply', async () => {
    const { members, state, send, answered, notes } = await sequenced();
    members[0]!.script = (line) => (/SEQ 2 .*INCR/.test(line) ? 'late' : undefined);
    send('INCR a', 'INCR a', 'GET a', 'INCR a');
    expect(await answered()).toEqual(['(integer) 1', '(integer) 2', '"2"', '(integer) 3']);
    expect(state.map.get('a')).toBe('3');
    expect(members[1]!.received).toEqual(['SESSION 100', 'SEQ 2 FROM 2 INCR a', 'GET a', 'SEQ 3 FROM 2 INCR a']);
    expect(notes).toEqual([expect.stringMatching(/; requests in flight are sent again; connected to /)]);
  });

  it('resends a write as often as needed, even if a node dies before executing it', async () => {
    const { members, send, answered, state } = await sequenced(4);
    members[0]!.script = (line) => (line.includes('INCR') ? 'late' : undefined);
    members[1]!.script = (line) => (line.startsWith('SESSION') ? 'die' : undefined);
    members[2]!.script = (line) => (line.includes('INCR') ? 'die' : undefined);
    send('INCR a', 'INCR a');
    expect(await answered()).toEqual(['(integer) 1', '(integer) 2']);
    expect(state.map.get('a')).toBe('2');
  });

  it('registers a single session, and only at the first write', async () => {
    const { members, sessions, send, answered } = await sequenced(1);
    send('GET a', 'PING');
    await answered();
    expect(sessions.size).toBe(0);
    send('SET a 1', 'DEL', 'SET b 1');
    await answered();
    expect(sessions.size).toBe(1);
    expect(members[0]!.received.filter((line) => line.startsWith('SE'))).toEqual([
      'SESSION',
      'SEQ 1 FROM 1 SET a 1',
      'SEQ 2 FROM 1 DEL',
      'SEQ 3 FROM 1 SET b 1',
    ]);
  });

  it('learns whether a COMMIT that was in flight has happened', async () => {
    const { members, state, send, answered, replies } = await sequenced(3);
    members[0]!.script = (line) => (line.endsWith('COMMIT') ? 'late' : undefined);
    members[1]!.script = (line) => (line.endsWith('SEQ 2 FROM 2 COMMIT') ? 'die' : undefined);
    send('BEGIN', 'SET a 1', 'COMMIT', 'GET a');
    await answered();
    expect(replies).toEqual(['OK', 'OK', 'OK', '"1"']);
    send('BEGIN', 'SET b 1', 'COMMIT', 'GET b');
    await answered();
    expect(replies.slice(4)).toEqual(['OK', 'OK', 'ERR aborted the transaction was gone', '(nil)']);
    expect([...state.map]).toEqual([['a', '1']]);
    expect(members[0]!.received.slice(-4)).toEqual(['SESSION', 'BEGIN', 'SET a 1', 'SEQ 1 FROM 1 COMMIT']);
  });

  it('adds no sequence number to a COMMIT or ROLLBACK if BEGIN is missing or has failed', async () => {
    const { members, send, answered, replies } = await sequenced(1);
    send('COMMIT');
    members[0]!.script = (line) => (line === 'BEGIN' ? 'ERR no-leader none' : undefined);
    send('BEGIN', 'COMMIT', 'BEGIN', 'ROLLBACK', 'SET a 1');
    await answered();
    expect(replies.map((reply) => reply.split(' ').slice(0, 2).join(' '))).toEqual([
      'ERR no-transaction',
      'ERR no-leader',
      'ERR aborted',
      'ERR no-leader',
      'OK',
      'OK',
    ]);
    expect(members[0]!.received.filter((line) => line.startsWith('SEQ'))).toEqual(['SEQ 1 FROM 1 SET a 1']);
  });

  it('reports UNKNOWN for writes in flight if the session has expired, and registers a new session', async () => {
    const { members, sessions, send, answered, replies } = await sequenced();
    members[0]!.script = (line) => {
      if (!line.includes('INCR')) return undefined;
      sessions.delete('100');
      return 'late';
    };
    send('INCR a', 'GET a', 'INCR a');
    await answered();
    send('INCR a');
    await answered();
    const unknown = expect.stringMatching(/^UNKNOWN disconnected /);
    expect(replies).toEqual([unknown, '"1"', unknown, '(integer) 2']);
    expect(members[1]!.received).toEqual(['SESSION 100', 'GET a', 'SESSION', 'SEQ 1 FROM 1 INCR a']);
  });

  it('if it cannot get a session, reports ERR for unsent writes and UNKNOWN for sent writes', async () => {
    const { members, send, answered, replies } = await sequenced();
    members[0]!.script = (line) => (line.startsWith('SESSION') ? 'UNKNOWN timeout no majority' : undefined);
    members[1]!.script = (line) => (line === 'STATUS' ? '{"leader":null}' : undefined);
    send('SET a 1', 'GET a', 'SET b 1', 'BEGIN', 'COMMIT');
    await answered();
    const timeout = 'ERR timeout no majority answered within the time-out; nothing was done';
    expect(replies).toEqual([timeout, '(nil)', timeout, 'OK', 'OK']);
    members[0]!.script = (line) => (line.includes('INCR') ? 'die' : undefined);
    members[1]!.script = (line) => (line === 'SESSION 100' ? 'ERR no-leader none' : undefined);
    send('INCR c', 'SET d 1', 'GET d');
    await answered();
    expect(replies.slice(5)).toEqual([
      expect.stringMatching(/^UNKNOWN disconnected /),
      expect.stringMatching(/^(UNKNOWN disconnected|ERR no-leader) /),
      '(nil)',
    ]);
  });

  it('reports UNKNOWN for a repeated write that a node refuses, because the first attempt may have happened', async () => {
    const { members, send, answered, replies, state } = await sequenced();
    const refusals = [
      'ERR no-leader none',
      'ERR disk-full no room',
      'ERR out-of-memory limit',
      'ERR session number 100 is unknown',
      'ERR too-large value',
    ];
    for (const refusal of refusals) {
      for (const node of members) node.script = () => undefined;
      send('GET a');
      await answered();
      const here = members.find((node) => node.connections > 0)!;
      const there = members.find((node) => node !== here)!;
      here.script = (line) => (line.includes('INCR') ? 'late' : undefined);
      there.script = (line) => (line.includes('INCR') ? refusal : undefined);
      send('INCR a');
      await answered();
      await here.start();
    }
    expect(state.map.get('a')).toBe(String(refusals.length));
    expect(replies.filter((_, i) => i % 2 === 1)).toEqual(
      refusals.map(() => expect.stringMatching(/^UNKNOWN disconnected /)),
    );
    // A refusal of the first attempt is final.
    for (const node of members) node.script = (line) => (line.includes('INCR') ? 'ERR no-leader none' : undefined);
    send('INCR a');
    await answered();
    expect(replies.at(-1)).toBe('ERR no-leader none');
  });

  it('can still write after a full window of in-flight writes ended as UNKNOWN', async () => {
    const { members, send, answered, replies } = await sequenced();
    members[0]!.script = (line) => (line.startsWith('SEQ') ? 'die' : undefined);
    members[1]!.script = (line) => (line === 'SESSION 100' ? 'ERR no-leader none' : undefined);
    send(...Array.from({ length: 256 }, () => 'SET a 1'));
    await answered();
    expect(new Set(replies.map((reply) => reply.slice(0, 20)))).toEqual(new Set(['UNKNOWN disconnected']));
    members[1]!.script = () => undefined;
    send('SET b 1');
    await answered();
    expect(replies.at(-1)).toBe('OK');
    expect(members[1]!.received.at(-1)).toBe('SEQ 257 FROM 257 SET b 1');
  });

  it('asks another node for the outcome when a node replies UNKNOWN', async () => {
    const { members, send, answered, state } = await sequenced(3);
    members[0]!.script = (line) => (line.includes('SEQ 1') ? 'UNKNOWN stopping this node is stopping' : undefined);
    members[1]!.script = (line) => (line.includes('SEQ 1') ? 'UNKNOWN lost this node has caught up' : undefined);
    send('INCR a', 'GET a');
    expect(await answered()).toEqual(['(integer) 1', '"1"']);
    expect(state.map.get('a')).toBe('1');
  });

  it('reports UNKNOWN if no node answers any more, or if the user interrupts it', async () => {
    const { members } = await sequenced();
    const { send, answered, session, replies } = await talk([members[0]!.address], 10_000, 200);
    send('SET z 1');
    await answered();
    members[0]!.script = () => 'silent';
    send('SET a 1');
    session.interrupt();
    await answered();
    members[1]!.script = () => 'die';
    send('SET b 1');
    for (const node of members) node.script = () => 'die';
    await until('the first has died', 5_000, () => members[1]!.connections === 0);
    for (const node of members) node.kill();
    await answered();
    expect(replies.slice(1)).toEqual([
      expect.stringMatching(/^UNKNOWN disconnected /),
      expect.stringMatching(/^(UNKNOWN disconnected|ERR unreachable) /),
    ]);
  });

  it('has at most 256 numbered writes in flight, and answers all in order', async () => {
    const { members, send, answered } = await sequenced(1);
    send(...Array.from({ length: 1_000 }, () => 'INCR a'));
    expect(await answered()).toEqual(Array.from({ length: 1_000 }, (_, i) => `(integer) ${i + 1}`));
    for (const line of members[0]!.received.slice(1)) {
      const [, sequence, from] = /^SEQ (\d+) FROM (\d+) /.exec(line)!;
      expect(Number(sequence) - Number(from)).toBeLessThan(256);
    }
  });

  it('stops managing sessions once the user sends a SESSION command', async () => {
    const { members, send, answered, sessions, replies } = await sequenced();
    send('SET a 1', 'SEQ 1 FROM 1 SET b 1', 'SESSION', 'SEQ 1 FROM 1 SET b 1', 'SET c 1');
    await answered();
    expect(replies.map((reply) => reply.split(' ').slice(0, 2).join(' '))).toEqual([
      'OK',
      'ERR session',
      '(integer) 101',
      'OK',
      'OK',
    ]);
    expect(sessions.size).toBe(2);
    members[0]!.script = (line) => (line === 'SET d 1' ? 'die' : undefined);
    send('SET d 1');
    await answered();
    expect(replies[5]).toMatch(/^UNKNOWN disconnected /);
    expect(members[1]!.received).toEqual([]);
  });
});

const noLeader = 'ERR no-leader no leader answered within the time-out; nothing was done';

/** Cuts a node off: it refuses every command that needs a leader, except those for which `instead` has a reply. */
function cutOff(node: FakeNode, instead: (line: string) => string | undefined = () => undefined): void {
  node.script = (line) => {
    if (line === 'STATUS') return '{"leader":null}';
    return instead(line) ?? (/^(MEMBERS|PING|QUIT)?$/.test(line) ? undefined : noLeader);
  };
}

describe('a connection to a partitioned member', () => {
  it('prefers a node that knows a leader when it first connects', async () => {
    const { members } = await fakes(3);
    cutOff(members[0]!);
    cutOff(members[1]!);
    const all = members.map((node) => node.address);
    expect((await talk(all)).session.address).toBe(members[2]!.address);
    expect((await talk(all.slice(0, 2))).session.address).toBe(members[0]!.address);
  });

  it('resends refused commands to another node in order, and tells the user', async () => {
    const { members } = await fakes(3, new Map());
    const [first, second, third] = members;
    const { session, send, answered, notes } = await talk([first!.address]);
    cutOff(first!);
    cutOff(second!);
    send('SET a 1', 'INCR a', 'GET a', 'PING', 'BEGIN', 'SET a 5', 'COMMIT', 'GET a');
    expect(await answered()).toEqual(['OK', '(integer) 2', '"2"', 'PONG', 'OK', 'OK', 'OK', '"5"']);
    expect(session.address).toBe(third!.address);
    expect(notes).toEqual([`${first!.address} has no leader; connected to ${third!.address}`]);
  });

  it('prints the refusals if no node has a leader, sends nothing twice, and tries again later', async () => {
    const { members } = await fakes(2);
    for (const node of members) cutOff(node);
    const { session, send, answered } = await talk([members[0]!.address]);
    send('GET a', 'PING', 'GET b');
    expect(await answered()).toEqual([noLeader, 'PONG', noLeader]);
    expect(members.flatMap((node) => node.received)).toEqual(['GET a', 'PING', 'GET b']);
    expect(session.address).toBe(members[0]!.address);
    members[1]!.script = () => undefined;
    await until('another is asked', 10_000, async () => {
      send('GET a');
      return (await answered()).at(-1) === '(nil)';
    });
    expect(session.address).toBe(members[1]!.address);
  });

  it('stops switching nodes if all of them know a leader but refuse the request', async () => {
    const { members } = await fakes(3);
    for (const node of members) node.script = (line) => (line === 'GET a' ? noLeader : undefined);
    const { send, answered } = await talk([members[0]!.address]);
    send('GET a');
    expect(await answered()).toEqual([noLeader]);
    expect(members.map((node) => node.received)).toEqual([['GET a'], ['GET a'], ['GET a']]);
  });

  it('does not resend a refused write after a later write has taken effect', async () => {
    const { members } = await fakes(2, new Map());
    const [first, second] = members;
    const { send, answered } = await talk([first!.address]);
    send('SET a 0');
    await answered();
    // The leader returns between the two writes.
    cutOff(first!, (line) => (line.endsWith('SET a 2') ? 'OK' : undefined));
    send('SET a 1', 'SET a 2');
    expect(await answered()).toEqual(['OK', noLeader, 'OK']);
    expect(second!.received).toEqual([]);
  });

  it("asks another node for a write's outcome if the partitioned node does not know it", async () => {
    const { members } = await fakes(2, new Map());
    const [first] = members;
    const { send, answered } = await talk([first!.address]);
    send('INCR a');
    await answered();
    cutOff(first!, (line) => (line.includes('INCR') ? 'UNKNOWN timeout no majority answered' : undefined));
    send('INCR a', 'GET a');
    expect(await answered()).toEqual(['(integer) 1', '(integer) 2', '"2"']);
  });

  it('does not switch nodes during a transaction or a user-managed session', async () => {
    for (const begin of ['BEGIN', 'SESSION']) {
      const { members } = await fakes(2, new Map());
      const { session, send, answered } = await talk([members[0]!.address]);
      send(begin);
      await answered();
      cutOff(members[0]!);
      send('GET a');
      expect((await answered()).at(-1)).toBe(noLeader);
      expect(session.address).toBe(members[0]!.address);
    }
  });

  it('resends refused lines if the node then dies', async () => {
    const { members } = await fakes(2);
    const [first, second] = members;
    const { send, answered } = await talk([first!.address]);
    first!.script = (line) =>
      line === 'GET a' ? 'ERR stopping this node is stopping; nothing was done' : line === 'GET b' ? 'die' : undefined;
    second!.script = (line) => (line === 'STATUS' ? 'silent' : undefined);
    send('GET a');
    await until('another is looked for', 5_000, () => second!.connections > 0);
    second!.script = () => undefined;
    first!.kill();
    expect(await answered()).toEqual(['(nil)']);
  });

  it('still ends on QUIT if its node dies and the next node refuses the resent commands', async () => {
    const { members } = await fakes(2);
    const [first, second] = members;
    const { send, answered, events } = await talk([first!.address]);
    first!.script = (line) => (line === 'GET a' ? 'die' : undefined);
    cutOff(second!);
    send('GET a', 'QUIT');
    await until('it has ended', 5_000, () => events.includes('quit'));
    expect(await answered()).toEqual([noLeader, 'OK']);
  });

  it('applies each write once and in order under random partitions', async () => {
    for (let seed = 1; seed <= 20; seed++) {
      const random = seeded(seed);
      const { members, state } = await fakes(3, new Map());
      const { send, answered, replies } = await talk(members.map((node) => node.address));
      for (const node of members) {
        let isCut = false;
        node.script = (line) => {
          if (random() < 0.1) isCut = !isCut;
          if (line === 'STATUS') return `{"leader":${isCut && random() < 0.8 ? null : 1}}`;
          if (!isCut || line === 'MEMBERS') return undefined;
          // A write that had left the node before the cut may take effect or not.
          if (!line.startsWith('SEQ') || random() < 0.6) return noLeader;
          return random() < 0.5 ? 'undecided' : 'UNKNOWN timeout no majority answered';
        };
      }
      for (let batch = 0; batch < 5; batch++) {
        for (let i = 0; i < 8; i++) send(random() < 0.8 ? 'INCR a' : 'GET a');
        await answered();
      }
      const counts = replies.flatMap((reply) => /^\(integer\) (\d+)$/.exec(reply)?.[1] ?? []).map(Number);
      const unknown = replies.filter((reply) => reply.startsWith('UNKNOWN ')).length;
      const done = Number(state.map.get('a') ?? 0);
      expect({ seed, counts }).toEqual({ seed, counts: [...new Set(counts)].sort((a, b) => a - b) });
      expect(done, `seed ${seed}`).toBeGreaterThanOrEqual(counts.length);
      expect(done, `seed ${seed}`).toBeLessThanOrEqual(counts.length + unknown);
      for (const session of sessions.splice(0)) session.close();
      for (const node of nodes.splice(0)) node.kill();
    }
  });
});
