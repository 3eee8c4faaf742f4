/** Runs `distributed cache …`. The empty prefix stands for all keys. */
import { type Address, Client } from '../../client/client.js';
import { askCluster } from '../../client/cluster.js';
import { type ClusterRequest, cacheRequest } from '../../protocol/cluster.js';
import { isConfirmed } from '../confirm.js';
import { CliError, table, tell } from '../report.js';

/** How long to retry while the cluster cannot answer, for example during an election. */
const patienceMs = 10_000;

const say = (text: string): void => void process.stdout.write(`${text}\n`);
const nameOf = (prefix: string): string =>
  prefix === '' ? 'all keys' : `the keys that begin with ${JSON.stringify(prefix)}`;

function ask(addresses: readonly Address[], request: ClusterRequest) {
  return askCluster(addresses, request, patienceMs).catch(({ message }: Error) => {
    const isOlder = message.includes('there is no request');
    throw new CliError(
      isOlder ? 'a member runs an older program, which knows no caches; upgrade all members first' : message,
    );
  });
}

async function cachesOf(addresses: readonly Address[]) {
  return (await ask(addresses, { request: 'caches' })).list('caches', (cache) => ({
    prefix: cache.has('prefix') ? Buffer.from(cache.text('prefix', 1_024), 'base64').toString() : '',
    evictions: cache.integer('evictions', 0, Number.MAX_SAFE_INTEGER),
  }));
}

/** Undefined: no node tells, as to an administrator that may not read the keys. */
async function countKeys(addresses: readonly Address[], prefix: string): Promise<number | undefined> {
  for (const address of addresses) {
    const reply = await Client.connect(address)
      .then((client) => client.line(`COUNT ${JSON.stringify(prefix)}`).finally(() => client.close()))
      .catch(() => '');
    if (reply.startsWith('(integer) ')) return Number(reply.slice('(integer) '.length));
  }
  return undefined;
}

export async function add(addresses: readonly Address[], prefix: string, yes: boolean): Promise<void> {
  const isNew = !(await cachesOf(addresses)).some((cache) => prefix.startsWith(cache.prefix));
  const count = isNew ? await countKeys(addresses, prefix) : 0;
  if (count !== 0)
    tell(
      `${count?.toLocaleString('en') ?? 'an unknown number of'} existing key${count === 1 ? '' : 's'} may be evicted from then on`,
    );
  tell("job queues, leases and locks do not belong in a cache; only the locks of 'connect' are never evicted");
  if (count !== 0 && !yes) {
    if (!process.stdin.isTTY)
      throw new CliError('nothing has changed; to add this cache without a terminal, pass --yes');
    if (!(await isConfirmed(`Make a cache of ${nameOf(prefix)}?`))) throw new CliError('nothing has changed');
  }
  await ask(addresses, cacheRequest(prefix, true));
  say(`${nameOf(prefix)} may be evicted`);
}

export async function remove(addresses: readonly Address[], prefix: string): Promise<void> {
  const prefixes = (await cachesOf(addresses)).map((cache) => cache.prefix);
  if (!prefixes.includes(prefix))
    throw new CliError(`no cache is declared for ${nameOf(prefix)}; see: distributed cache list`);
  await ask(addresses, cacheRequest(prefix, false));
  say(`removed the cache of ${nameOf(prefix)}`);
  for (const other of prefixes)
    if (other !== prefix && (other.startsWith(prefix) || prefix.startsWith(other)))
      tell(`${nameOf(other)} may still be evicted`);
}

export async function list(addresses: readonly Address[], json: boolean): Promise<void> {
  const caches = await cachesOf(addresses);
  const rows = caches.map(({ prefix, evictions }) => [
    prefix === '' ? '(all keys)' : JSON.stringify(prefix),
    String(evictions),
  ]);
  if (json) say(JSON.stringify({ caches }));
  else if (caches.length === 0) say('there is no cache, so no key is evicted');
  else process.stdout.write(table([['prefix', 'evictions'], ...rows], (heading) => heading === 'prefix'));
}
