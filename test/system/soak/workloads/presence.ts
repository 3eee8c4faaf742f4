/** Presence: a hash for each room, with a field for each visitor that expires. Nothing reads most of the fields. */
import { ioredis } from '../packages.js';
import type { Workload } from '../task.js';

const rooms = ['room/0', 'room/1', 'room/2'];
const lifeMs = 3_000;

export const start: Workload = async (task) => {
  const redis = ioredis(task);
  const visits: { room: string; name: string; sentAt: number }[] = [];
  task.every(200, async (n) => {
    const visit = { room: rooms[n % rooms.length]!, name: `${n}/0`, sentAt: performance.now() };
    const pairs = Array.from({ length: 40 }, (_, i) => [`${n}/${i}`, 'here']);
    await redis.call('HSETEX', visit.room, 'PX', lifeMs, 'FIELDS', pairs.length, ...pairs.flat());
    if (visits.push(visit) < 10) return;
    const { room, name, sentAt } = visits.shift()!;
    const [leftMs] = await redis.call('HPTTL', room, 'FIELDS', 1, name);
    const ageMs = performance.now() - sentAt;
    task.expect('none ends early, or loses its lifetime', leftMs !== -1 && ageMs + leftMs >= lifeMs - 250, {
      name,
      ageMs,
      leftMs,
    });
  });
  // No command touches these again, so after a failover only the new leader's sweep can find them.
  task.every(200, (n) => redis.call('HSETEX', `room/abandoned/${n}`, 'PX', lifeMs, 'FIELDS', 1, 'visitor', 'here'));
  return {
    check: () => task.eventually('the leader empties the rooms', async () => (await redis.keys('room/*')).length === 0),
    stop: () => redis.disconnect(),
  };
};
