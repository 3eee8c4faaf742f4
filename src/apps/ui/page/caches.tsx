/** Statistics of the declared caches. */
import type { Bytes, CacheSample, Sample } from '../api.js';
import { database, type Live } from './connection.js';
import { count, rounded, size } from './format.js';
import { Card, Text } from './parts.js';

/** Picks any node that reports caches, since each node's cache statistics cover the whole cluster. */
const nodeOf = (sample?: Sample) => Object.values(sample?.nodes ?? {}).find(({ caches }) => caches?.length);

export function cachesOf({ samples, cluster }: Live): readonly CacheSample[] {
  const sample = samples.findLast(({ nodes }) => Object.keys(nodes).length > 0);
  return (sample?.nodes[cluster.leader ?? 0] ?? nodeOf(sample))?.caches ?? [];
}

/** The total size of all caches, capped at the data size because it is an estimate. */
export function cachedBytes(sample: Sample): number | null {
  const node = nodeOf(sample);
  const total = node?.caches?.reduce((sum, { bytes }) => sum + bytes, 0) ?? 0;
  return node ? Math.min(total, node.memoryBytes) : null;
}

export const isCached = (live: Live, prefix: Bytes): boolean =>
  cachesOf(live).some(({ label }) => label === '*' || `${database}:${prefix}`.startsWith(label));

function row({ label, keys, bytes, hits, misses, evictions }: CacheSample) {
  const [, db = '0', prefix] = /^(\d+):(.*)$/s.exec(label) ?? [];
  return (
    <tr key={label}>
      <td>
        {prefix ? <Text bytes={prefix} /> : 'All keys'}
        {db !== '0' && <span class="muted"> in database {db}</span>}
      </td>
      <td>{count(keys)}</td>
      <td>{size(bytes)}</td>
      <td>{hits + misses === 0 ? '–' : `${rounded((100 * hits) / (hits + misses))} %`}</td>
      <td>{count(evictions)}</td>
    </tr>
  );
}

export function Caches({ live }: { readonly live: Live }) {
  const caches = cachesOf(live);
  if (caches.length === 0) return null;
  return (
    <Card title="Caches" class="caches" aside={<span class="muted small">large caches are estimated</span>}>
      <table>
        <thead>
          <tr>
            {['Prefix', 'Keys', 'Size', 'Hit rate', 'Evictions'].map((heading) => (
              <th key={heading}>{heading}</th>
            ))}
          </tr>
        </thead>
        <tbody>{caches.map(row)}</tbody>
      </table>
    </Card>
  );
}
