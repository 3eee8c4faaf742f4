/** Renders a node's metrics in the Prometheus text format, using prom-client. */
import { AggregatorRegistry, Registry } from 'prom-client';
import type { Distribution } from '../../core/replica/metrics/meters.js';
import { type Figure, type MetricRow, type Metrics, metricTable } from '../../core/replica/metrics/table.js';

export const contentType = Registry.PROMETHEUS_CONTENT_TYPE;

/** The value of a single label may have commas. */
function labelsOf(label: string, text: string): Record<string, string | undefined> {
  const values = label.includes(',') ? text.split(',') : [text];
  return Object.fromEntries(label.split(',').map((name, at) => [name, values[at]]));
}

function valuesOf({ name, type, label }: MetricRow, figure: Figure) {
  if (typeof figure === 'number') return [{ labels: {}, value: figure }];
  if (type !== 'histogram')
    return Object.entries(figure).map(([of, value]) => ({ labels: labelsOf(label!, of), value }));
  const { buckets, sum, count } = figure as Distribution;
  return [
    ...[...buckets, ['+Inf', count]].map(([le, value]) => ({ metricName: `${name}_bucket`, labels: { le }, value })),
    { metricName: `${name}_sum`, labels: {}, value: sum },
    { metricName: `${name}_count`, labels: {}, value: count },
  ];
}

/** Renders the metrics. Uses prom-client's aggregator, its only way to accept values counted on another thread. */
export function exposition(metrics: Metrics): Promise<string> {
  const families = metricTable.flatMap((row) => {
    const figure = metrics[row.name];
    const { name, type, help } = row;
    return figure === undefined ? [] : [{ name, type, help, aggregator: 'first', values: valuesOf(row, figure) }];
  });
  return AggregatorRegistry.aggregate([families]).metrics();
}
