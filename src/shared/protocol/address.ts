/** Addresses of nodes: `host:port`, with brackets round an IPv6 address. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Parses `host:port`. Throws if the text is invalid. */
export function parseAddress(text: string): Address {
  const address = readAddress(text);
  if (address) return address;
  throw new Error(`an address must be host:port with a port from 1 to 65535, not ${JSON.stringify(text)}`);
}

/** Parses `host:port`, or returns undefined. An IPv6 address may include a zone: `[fe80::1%eth0]:8080`. */
export function readAddress(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+(?:%[\w.-]+)?)\]|([^\s:[\],=]+)):(\d{1,5})$/.exec(text);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  return host !== undefined && port >= 1 && port <= 65_535 ? { host, port } : undefined;
}

export function isAddress(text: string): boolean {
  return readAddress(text) !== undefined;
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether only programs on this machine can reach the host. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(host);
}

export const portUrlForm = 'a URL with a scheme, a host and a port, such as https://db1.example.com:2379';
export const isPortUrl = (value: unknown): boolean => /^https?:\/\/[\w.:[\]-]+:\d{1,5}$/.test(`${value}`);
