/** TCP relays between the nodes of a real cluster, which can cut one node off while its clients still reach it. */
import { once } from 'node:events';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { freePort, type NodePlace } from '../../support/cluster.js';

const hex = (port: number): string => `:${port.toString(16).toUpperCase().padStart(4, '0')}`;

/** The names of the open files of a process. A file may be closed while they are listed. */
function openFiles(pid: number): string[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return [];
    }
  });
}

/** Whether a node has dialled this accepted socket. All have the same address, and TLS would hide their hellos. */
function hasDialled({ pid }: NodePlace, { remotePort = 0, localPort = 0 }: Socket): boolean {
  const rows = readFileSync('/proc/net/tcp', 'utf8').split('\n');
  const isOtherEnd = ([, local, remote]: string[]) =>
    local?.endsWith(hex(remotePort)) && remote?.endsWith(hex(localPort));
  const inode = rows.map((row) => row.trim().split(/\s+/)).find(isOtherEnd)?.[9];
  return openFiles(pid).includes(`socket:[${inode}]`);
}

export class LinkRelays {
  readonly #servers: Server[] = [];
  /** The port of the node that each accepted socket leads to. */
  readonly #links = new Map<Socket, number>();
  #isolated: NodePlace | undefined;

  /** Starts a relay to a node's port, and returns the address that the node must advertise. */
  async add(port: number): Promise<string> {
    const relayPort = await freePort();
    const server = createServer({ noDelay: true }, (socket) => this.#relay(socket, port));
    this.#servers.push(server);
    await once(server.listen(relayPort, '127.0.0.1'), 'listening');
    return `127.0.0.1:${relayPort}`;
  }

  /** Breaks all links from and to a node, and refuses new ones until `heal`. */
  isolate(node: NodePlace): void {
    this.#isolated = node;
    for (const [socket, port] of this.#links) if (this.#isCut(socket, port)) socket.destroy();
  }

  heal(): void {
    this.#isolated = undefined;
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const socket of this.#links.keys()) socket.destroy();
  }

  #isCut(socket: Socket, port: number): boolean {
    return this.#isolated !== undefined && (this.#isolated.port === port || hasDialled(this.#isolated, socket));
  }

  #relay(socket: Socket, port: number): void {
    if (this.#isCut(socket, port)) {
      socket.destroy();
      return;
    }
    const onward = connect({ port, host: '127.0.0.1', noDelay: true });
    const end = (): void => {
      this.#links.delete(socket);
      socket.destroy();
      onward.destroy();
    };
    this.#links.set(socket, port);
    socket.on('error', end).on('close', end).pipe(onward);
    onward.on('error', end).on('close', end).pipe(socket);
  }
}
