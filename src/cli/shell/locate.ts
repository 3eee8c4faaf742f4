/** Finds a node that answers, and learns from it the addresses of the other members. */
import { type Address, AddressError, formatAddress, parseAddress } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { noNode, refusal } from '../report.js';

export interface Found {
  readonly connection: Connection;
  /** The members of its cluster, including the node itself. */
  readonly members: readonly Address[];
  /** Whether the node answers reads from its own state, which may be old (`--read stale`). */
  readonly stale: boolean;
  /** Whether the node knows no leader, because of an election or because it is cut off from the others. */
  readonly leaderless: boolean;
  /** The time that the node may take for a reply; 0 if it does not tell. */
  readonly requestTimeoutMs: number;
}

/** A node without an answer after this time is skipped. */
const greetMs = 2_000;

/**
 * Tries the addresses in order until a node answers that knows a leader. If no node knows one, takes the first that
 * answered. Rejects with an Error that gives the reason for each address.
 */
export async function locate(addresses: readonly Address[]): Promise<Found> {
  const reasons: string[] = [];
  const leaderless: Address[] = [];
  for (const address of addresses) {
    try {
      const found = await greet(address);
      if (!found.leaderless) return found;
      found.connection.close();
      leaderless.push(address);
    } catch (error) {
      reasons.push((error as Error).message);
    }
  }
  const [first] = leaderless;
  if (first) return await greet(first);
  throw new Error(noNode(reasons));
}

/**
 * Connects, and sends MEMBERS and STATUS. The reply to MEMBERS shows whether a node of Distributed listens there; the
 * reply to STATUS shows how it answers reads. Rejects with an Error whose message begins with the address.
 */
async function greet(address: Address): Promise<Found> {
  const connection = await Connection.open(address, greetMs);
  const areComplete = (lines: readonly string[]) => lines.length === 2 || !lines[0]!.startsWith('[');
  try {
    // Without a list of members in the first reply, the second reply does not matter.
    const lines = await connection.exchange(Buffer.from('MEMBERS\nSTATUS\n'), greetMs, areComplete);
    const [members = '', status = ''] = lines;
    return {
      connection,
      members: membersOf(members, formatAddress(address)),
      stale: status.includes('"read":"stale"'),
      leaderless: status.includes('"leader":null'),
      requestTimeoutMs: Number(/"requestTimeoutMs":(\d+)/.exec(status)?.[1] ?? 0),
    };
  } catch (error) {
    connection.close();
    throw error;
  }
}

function membersOf(line: string, name: string): Address[] {
  try {
    const members = JSON.parse(line) as unknown;
    if (Array.isArray(members)) return members.map((member) => parseAddress(String(addressOf(member))));
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof AddressError)) throw error;
  }
  // If a node cannot serve this connection, its reply is an error.
  if (line.startsWith('ERR ')) throw new Error(`${name}: ${refusal(line)}`);
  const answer = JSON.stringify(line.length > 60 ? `${line.slice(0, 60)}…` : line);
  throw new Error(`${name}: not a node of Distributed (it answered ${answer})`);
}

function addressOf(member: unknown): unknown {
  return typeof member === 'object' && member !== null && 'address' in member ? member.address : undefined;
}
