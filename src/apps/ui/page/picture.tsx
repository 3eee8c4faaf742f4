/** Draws the members on a ring, in fixed positions so that a change of leader is easy to see. */
import { useRef } from 'preact/hooks';
import type { Cluster } from '../api.js';
import { type Condition, conditionOf, isUp, leaderOf, roleOf } from './health.js';

const [width, height, radius] = [320, 290, 104];
/** The links show traffic for this long after the leader has applied an entry. */
const flowMs = 1500;

/** Paths around the origin: a crown, a pause sign and a cross. */
const signs: Readonly<Partial<Record<Condition, string>>> = {
  leader: 'M-4.5 3.5v-6l2.5 2.5 2-4 2 4 2.5-2.5v6z',
  frozen: 'M-2 -3.5v7M2 -3.5v7',
  down: 'M-3 -3l6 6M3 -3l-6 6',
};

function placesOf(count: number): { x: number; y: number }[] {
  const angles = Array.from({ length: count }, (_, i) => (2 * Math.PI * i) / count + (count === 2 ? -Math.PI / 2 : 0));
  const ys = angles.map((angle) => -radius * Math.cos(angle));
  const middle = (Math.min(...ys) + Math.max(...ys)) / 2;
  return angles.map((angle, i) => ({ x: width / 2 + radius * Math.sin(angle), y: height / 2 + ys[i]! - middle }));
}

export function Picture({ cluster, label }: { readonly cluster: Cluster; readonly label: string }) {
  const { members } = cluster;
  const leader = leaderOf(cluster);
  const applied = leader?.status?.applied;
  const lastProgress = useRef({ applied, time: 0 });
  if (applied !== lastProgress.current.applied) lastProgress.current = { applied, time: Date.now() };
  const isFlowing = Date.now() - lastProgress.current.time < flowMs;
  const places = placesOf(members.length);
  const leaderPosition = leader && places[members.indexOf(leader)];
  const r = members.length <= 4 ? 32 : members.length <= 7 ? 24 : 17;
  return (
    <svg class="picture" viewBox={`0 0 ${width} ${height}`} role="img" aria-label={label}>
      {members.map((member, i) => {
        if (!leaderPosition || member === leader) return null;
        const d = `M${leaderPosition.x} ${leaderPosition.y}L${places[i]!.x} ${places[i]!.y}`;
        return (
          <g key={member.id}>
            <path class={isUp(member) ? 'link' : 'link broken'} d={d} />
            {isUp(member) && isFlowing && <path class="flow" d={d} />}
          </g>
        );
      })}
      {members.map((member, i) => {
        const condition = conditionOf(member, cluster);
        const { x, y } = places[i]!;
        const isAbove = y < height / 2 - 1;
        return (
          <g key={member.id} class={`node ${condition}`} transform={`translate(${x} ${y})`}>
            <circle class="halo" r={r + 7} />
            <circle class="body" r={r} />
            <text class="id" font-size={r * 0.7} dy="0.35em">
              {member.id}
            </text>
            <text class="role" y={isAbove ? -r - 14 : r + 22}>
              {roleOf(member)}
            </text>
            {signs[condition] && (
              <g class="sign" transform={`translate(${r * 0.74} ${-r * 0.74})`}>
                <circle r="11" />
                <path d={signs[condition]} />
              </g>
            )}
          </g>
        );
      })}
    </svg>
  );
}
