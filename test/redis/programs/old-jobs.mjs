/** Writes jobs as BullMQ stores them. Adding and processing them all would take minutes. */

const fillScript = `
local prefix, state, ids, scored = ARGV[1], ARGV[2], {}, {}
for n = tonumber(ARGV[3]), tonumber(ARGV[4]) do
  local id = 'old-' .. n
  redis.call('HSET', prefix .. id, 'name', 'old', 'data', ARGV[5], 'opts', '{"attempts":0}', 'timestamp', 1,
    'delay', 0, 'priority', 0)
  table.insert(ids, id)
  table.insert(scored, n)
  table.insert(scored, id)
end
if state == 'completed' then return redis.call('ZADD', prefix .. state, unpack(scored)) end
if state == 'active' then redis.call('SADD', prefix .. 'stalled', unpack(ids)) end
return redis.call('LPUSH', prefix .. state, unpack(ids))`;

/** Jobs `old-1` to `old-COUNT` with timestamps of 1970, in the queue whose keys begin with `prefix`. */
export async function addOldJobs(redis, prefix, state, count, data = '{"to":"someone@example.com"}') {
  const step = Math.min(250, Math.ceil(1024 ** 2 / data.length));
  for (let first = 1; first <= count; first += step)
    await redis.eval(fillScript, 0, prefix, state, first, Math.min(first + step - 1, count), data);
}
