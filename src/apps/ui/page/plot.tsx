/** One metric of every member over the last two minutes. The leader has the accent colour, and elections are marked. */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import type { NodeSample, Sample } from '../api.js';
import { type Live, plotSeconds } from './connection.js';
import { clock } from './format.js';
import { leaderOf } from './health.js';
import { Card } from './parts.js';

interface Props {
  readonly title: string;
  readonly live: Live;
  readonly metric: Exclude<keyof NodeSample, 'caches'>;
  readonly format: (value: number) => string;
  /** The limit is drawn once a value reaches a quarter of it. Earlier, it would flatten the plot too much. */
  readonly limit?: number;
  /** A part of the metric, which is shaded. */
  readonly part?: { readonly name: string; of(sample: Sample): number | null };
  readonly aside?: ComponentChildren;
}

const height = 126;
const minSeconds = 20;
const dashes = [[], [5, 3], [1.5, 2.5]];
const byteSteps = Array.from({ length: 45 }, (_, power) => 2 ** power);
/** Reads a CSS variable of the current theme. Called on each draw, because a canvas cannot use CSS. */
const colour = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(name);

function markElections({ ctx, bbox }: uPlot, positions: readonly number[]): void {
  ctx.save();
  ctx.fillStyle = colour('--warn');
  ctx.globalAlpha = 0.6;
  for (const x of positions) if (x >= bbox.left) ctx.fillRect(Math.round(x), bbox.top, devicePixelRatio, bbox.height);
  ctx.restore();
}

function markLimit(plot: uPlot, limit: number | undefined): void {
  if (!limit || limit > plot.scales.y!.max!) return;
  const { ctx, bbox } = plot;
  const y = Math.round(plot.valToPos(limit, 'y', true));
  ctx.save();
  ctx.fillStyle = colour('--bad');
  ctx.fillRect(bbox.left, y, bbox.width, devicePixelRatio);
  ctx.restore();
}

const topOf = (max: number, limit = 0): number => 1.15 * (4 * max >= limit ? Math.max(max, limit) : max);

/** Formats the time axis labels, omitting any that the right edge would clip. */
const timeLabels = (plot: uPlot, times: number[]): string[] =>
  times.map((time) => (plot.valToPos(time, 'x', true) / devicePixelRatio > plot.width - 26 ? '' : clock(time)));

function optionsOf(propsRef: { readonly current: Props }, onCursor: (index: number | null) => void): uPlot.Options {
  const axis = { stroke: () => colour('--muted'), font: `11px ${colour('--sans')}`, ticks: { show: false }, gap: 6 };
  const elections = () => propsRef.current.live.elections.filter(({ previous }) => previous !== null);
  const isLeader = (id: number): boolean => id === leaderOf(propsRef.current.live.cluster)?.id;
  const incrs = propsRef.current.metric.endsWith('Bytes') ? { incrs: byteSteps } : {};
  return {
    width: 0,
    height,
    ms: 1,
    padding: [8, 4, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    scales: {
      x: { range: (_, min, max) => [Math.max(max - plotSeconds * 1000, Math.min(min, max - minSeconds * 1000)), max] },
      y: { range: (_, __, max) => [0, max > 0 ? topOf(max, propsRef.current.limit) : 1] },
    },
    axes: [
      { ...axis, size: 22, space: 64, grid: { show: false }, values: timeLabels },
      {
        ...axis,
        ...incrs,
        size: (_, labels) => 10 + 6.5 * Math.max(1, ...(labels ?? []).map(({ length }) => length)),
        space: 26,
        grid: { stroke: () => colour('--line'), width: 1 },
        values: (_, values) => values.map((value) => (value === 0 ? '0' : propsRef.current.format(value))),
      },
    ],
    series: [
      {},
      ...propsRef.current.live.cluster.members.map(({ id }) => ({
        stroke: () => colour(isLeader(id) ? '--accent' : '--faint'),
        fill: () => (isLeader(id) ? `${colour('--accent')}18` : 'transparent'),
        width: 1.5,
        // Draw points only for values between two gaps, which no line would show.
        points: { show: false, size: 3, filter: (plot: uPlot, series: number) => isolatedIndexes(plot.data[series]!) },
      })),
      { stroke: () => colour('--good'), fill: () => `${colour('--good')}30`, points: { show: false } },
    ],
    hooks: {
      setCursor: [({ cursor }) => onCursor(cursor.idx ?? null)],
      draw: [
        (plot) => markLimit(plot, propsRef.current.limit),
        (plot) =>
          markElections(
            plot,
            elections().map(({ time }) => plot.valToPos(time, 'x', true)),
          ),
      ],
    },
  };
}

function isolatedIndexes(values: ArrayLike<number | null | undefined>): number[] {
  const hasValue = (i: number): boolean => typeof values[i] === 'number';
  return Array.from(values, (_, i) => i).filter((i) => hasValue(i) && !hasValue(i - 1) && !hasValue(i + 1));
}

export function Plot(props: Props) {
  const { title, live, metric, format, part } = props;
  const ids = live.cluster.members.map(({ id }) => id);
  const leader = leaderOf(live.cluster)?.id;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const propsRef = useRef(props);
  propsRef.current = props;
  const [cursor, setCursor] = useState<number | null>(null);
  useEffect(() => {
    const element = box.current!;
    const chart = new uPlot({ ...optionsOf(propsRef, setCursor), width: element.clientWidth }, [], element);
    plot.current = chart;
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [ids.join()]);
  useEffect(() => {
    const columns = ids.map((id) => live.samples.map(({ nodes }) => nodes[id]?.[metric] ?? null));
    columns.push(live.samples.map((sample) => part?.of(sample) ?? null));
    for (const [i, id] of ids.entries()) {
      const dash = id === leader ? [] : dashes[i % dashes.length]!;
      plot.current!.series[i + 1]!.dash = dash.map((length) => length * devicePixelRatio);
    }
    plot.current!.setData([live.samples.map(({ time }) => time), ...columns]);
  }, [ids.join(), live.samples, metric, leader]);
  const sample = live.samples.at(cursor ?? -1);
  const partValue = sample && part?.of(sample);
  return (
    <Card title={title} class="plot" aside={props.aside}>
      <div ref={box} class="canvas" aria-hidden="true" />
      <ul class="legend">
        {ids.map((id, i) => {
          const value = sample?.nodes[id]?.[metric] ?? null;
          return (
            <li key={id} class={id === leader ? 'leader' : undefined}>
              <span class={`stroke-${i % dashes.length}`}>Node {id}</span>
              {value === null ? '–' : format(value)}
            </li>
          );
        })}
        {typeof partValue === 'number' && (
          <li class="part">
            <span>{part!.name}</span>
            {format(partValue)}
          </li>
        )}
      </ul>
    </Card>
  );
}
