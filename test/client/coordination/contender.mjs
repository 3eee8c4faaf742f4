/**
 * One of the processes of processes.long.test.ts: it locks, leads, watches and counts until it gets SIGTERM, and then
 * prints what it did and saw.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, DistributedError } from 'distributed/client';

const [addresses, me] = process.argv.slice(2);
const db = connect(addresses);
const stop = new AbortController();
const { signal } = stop;
const report = { writes: { lock: [], election: [] }, counted: 0, unknown: 0, watched: [], leaders: [], halves: [] };
const expected = ['unreachable', 'timeout', 'cancelled', 'lock-lost'];

function tolerate(error) {
  if (!(error instanceof DistributedError && expected.includes(error.code))) throw error;
}

async function repeat(step) {
  while (!signal.aborted) await step().catch(tolerate);
}

/** Writes without looking at `held`: only the fence protects it. */
async function write(kind, lock) {
  const token = `${lock.token}`;
  const { revision } = await db
    .atomic()
    .set(`pairs/${kind}/a`, token)
    .set(`pairs/${kind}/b`, token)
    .commit({ fence: lock });
  report.writes[kind].push({ revision, token: lock.token });
  await sleep(20);
}

const lock = () =>
  db.withLock('pairs/lock', { ttlMs: 1_500, signal }, async (held) => {
    for (let i = 0; i < 2; i++) await write('lock', held);
  });

const election = db.election('leader', { ttlMs: 1_500 });
async function lead() {
  const term = await election.campaign(me, { signal });
  try {
    for (let i = 0; i < 20; i++) await write('election', term);
  } finally {
    await election.resign();
  }
}

async function count() {
  try {
    await db.increment('count');
    report.counted++;
  } catch (error) {
    if (!error.definite) report.unknown++;
    throw error;
  }
  await sleep(20);
}

async function watch() {
  for await (const { type, value } of db.watch('count')) {
    report.watched.push(type === 'set' ? value : type);
    if (value === 'end') return;
  }
}

async function observe() {
  for await (const leader of election.observe({ signal })) if (leader) report.leaders.push(leader.token);
}

const pairs = await db.mirror('pairs/');
async function checkPairs() {
  await pairs.changed({ signal });
  for (const kind of ['lock', 'election'])
    if (pairs.get(`pairs/${kind}/a`) !== pairs.get(`pairs/${kind}/b`)) report.halves.push([...pairs]);
}

process.on('SIGTERM', () => stop.abort());
const watching = watch();
console.log('started');
await Promise.all([...[lock, lead, count, checkPairs].map(repeat), observe().catch(tolerate)]);
console.log('stopped');
await watching;
while (!pairs.has('pairs/end')) await pairs.changed();
console.log(JSON.stringify({ ...report, pairs: Object.fromEntries(pairs) }));
await db.close();
