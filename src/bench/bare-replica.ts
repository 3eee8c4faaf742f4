/**
 * The baseline for writes: one of three processes that do only the input and output of replication. They forward,
 * append, write to disk, acknowledge and answer in rounds, as nodes do under load (group-commit.ts), and through the
 * same sockets. But they parse nothing, check nothing and keep no keys. So their speed shows what sockets and disks
 * leave for a cluster on this machine.
 *
 * Caveats: each chunk from a client counts as one SET of 100 bytes, so clients must not pipeline. No process may fail.
 *
 * Arguments: the port for clients, the leader's port for followers, and `leader` or `follower`.
 *
 *     message, followed by COMMAND_BYTES for each command
 *      0  u32  number of commands
 *      4  u32  the leader's last round, or the last one on the follower's disk
 *      8  u32  from the leader: the last committed round
 *     12  u32  from the leader: how many of the commands came from this follower
 */
import { constants, fsyncSync, openSync, write, writeSync } from 'node:fs';
import { connect, createServer, type Socket as NetSocket } from 'node:net';
import { RealSocket } from '../env/real-socket.js';

const HEAD_BYTES = 16;
const COMMAND_BYTES = 125;
const PAGE_BYTES = 4_096;
const FILE_BYTES = 32 * 2 ** 20;
/** Without its first byte, it is a reply of the line protocol. */
const OK = Buffer.from('+OK\r\n');
const STAR = 42;

interface Peer {
  readonly socket: RealSocket;
  stored: number;
  forwarded: number;
}
type Answer = () => void;

const [clientPort, peerPort, role] = process.argv.slice(2);
const isLeader = role === 'leader';
const bytes = Buffer.alloc(2 ** 21);
const file = openLog(`log-${clientPort}`);
const peers: Peer[] = [];
/** This process's clients: those that have just asked, those whose command is with the leader, and those in a round. */
const asking: Answer[] = [];
const forwarded: Answer[] = [];
const rounds: { readonly round: number; readonly answers: readonly Answer[] }[] = [];
/** Numbers of rounds. `told` is the leader's `committed` or a follower's `stored`, as last sent. */
const at = { last: 0, stored: 0, committed: 0, told: 0 };
const disk = { position: 0, waitingBytes: 0, isBusy: false };
let isAwake = false;

/** The file has its blocks beforehand, like a segment of the log, so that a write changes no metadata. */
function openLog(name: string): number {
  const plain = openSync(name, 'w');
  for (let size = 0; size < FILE_BYTES; size += PAGE_BYTES) writeSync(plain, bytes, 0, PAGE_BYTES);
  fsyncSync(plain);
  return openSync(name, constants.O_RDWR | constants.O_DSYNC);
}

function wake(): void {
  if (!isAwake) setImmediate(turn);
  isAwake = true;
}

function turn(): void {
  isAwake = false;
  if (isLeader) lead();
  else follow();
  store();
  while (rounds.length > 0 && rounds[0]!.round <= at.committed) for (const answer of rounds.shift()!.answers) answer();
}

function lead(): void {
  const [one, other] = peers;
  if (!one || !other) return;
  at.committed = [at.stored, one.stored, other.stored].sort((a, b) => a - b)[1]!;
  if (at.committed < at.last) return;
  const commands = asking.length + one.forwarded + other.forwarded;
  if (commands > 0) append(commands, asking.splice(0));
  else if (at.told === at.committed) return;
  for (const peer of peers) send(peer, commands, at.last);
  at.told = at.committed;
}

function follow(): void {
  if (at.stored === at.told && (at.stored < at.last || asking.length === 0)) return;
  send(peers[0]!, asking.length, at.stored);
  forwarded.push(...asking.splice(0));
  at.told = at.stored;
}

function append(commands: number, answers: readonly Answer[]): void {
  rounds.push({ round: ++at.last, answers });
  disk.waitingBytes += commands * COMMAND_BYTES;
}

function store(): void {
  if (disk.isBusy || at.stored === at.last) return;
  const round = at.last;
  const length = Math.min(Math.ceil(disk.waitingBytes / PAGE_BYTES) * PAGE_BYTES, bytes.length);
  if (disk.position + length > FILE_BYTES) disk.position = 0;
  write(file, bytes, 0, length, disk.position, (error) => {
    if (error) throw error;
    disk.isBusy = false;
    at.stored = round;
    wake();
  });
  disk.isBusy = true;
  disk.waitingBytes = 0;
  disk.position += length;
}

function send(peer: Peer, commands: number, round: number): void {
  bytes.writeUInt32LE(commands, 0);
  bytes.writeUInt32LE(round, 4);
  bytes.writeUInt32LE(at.committed, 8);
  bytes.writeUInt32LE(peer.forwarded, 12);
  peer.forwarded = 0;
  peer.socket.writeCopy(bytes, 0, HEAD_BYTES + commands * COMMAND_BYTES);
}

/** Handles the whole messages in `input`, and returns where they end. */
function receive(peer: Peer, input: Buffer): number {
  let start = 0;
  while (start + HEAD_BYTES <= input.length) {
    const commands = input.readUInt32LE(start);
    const end = start + HEAD_BYTES + commands * COMMAND_BYTES;
    if (end > input.length) break;
    if (isLeader) {
      peer.stored = input.readUInt32LE(start + 4);
      peer.forwarded += commands;
    } else {
      at.committed = input.readUInt32LE(start + 8);
      if (commands > 0) append(commands, forwarded.splice(0, input.readUInt32LE(start + 12)));
    }
    start = end;
  }
  return start;
}

/** Passes each chunk of a socket to `take`, and asks for a turn after it. */
function readFrom(below: NetSocket, take: (chunk: Buffer) => void): RealSocket {
  const socket = new RealSocket(below, '');
  const data = (chunk: Uint8Array): void => {
    take(chunk as Buffer);
    wake();
  };
  socket.on({ borrows: true, data, end() {}, drain() {}, close() {} });
  return socket;
}

function addPeer(below: NetSocket): void {
  let rest: Buffer | undefined;
  const socket = readFrom(below, (chunk) => {
    const input = rest ? Buffer.concat([rest, chunk]) : chunk;
    const end = receive(peer, input);
    rest = end < input.length ? Buffer.from(input.subarray(end)) : undefined;
  });
  const peer: Peer = { socket, stored: 0, forwarded: 0 };
  peers.push(peer);
  wake();
}

function addClient(below: NetSocket): void {
  const asResp = (): void => socket.writeCopy(OK, 0, OK.length);
  const asLine = (): void => socket.writeCopy(OK, 1, OK.length);
  const socket = readFrom(below, (chunk) => asking.push(chunk[0] === STAR ? asResp : asLine));
}

const host = '127.0.0.1';
if (isLeader) createServer({ noDelay: true }, addPeer).listen(Number(peerPort), host);
else addPeer(connect({ host, port: Number(peerPort), noDelay: true }));
createServer({ noDelay: true }, addClient).listen(Number(clientPort), host, () => process.stdout.write('ready\n'));
process.on('disconnect', () => process.exit(0));
