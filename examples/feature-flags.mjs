// Without arguments: prints the flags whenever they change.
// With arguments, such as `dark-mode 25`: turns that feature on for 25 % of the users.
import { createHash } from 'node:crypto';
import { connect } from 'distributed/client';

const db = connect(); // 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says
/** @type {import('distributed/client').Space<{ percent: number }>} */
const space = db.space('flags/');
const [name, percent] = process.argv.slice(2);

if (name !== undefined) {
  await space.set(name, { percent: Number(percent ?? 100) });
  await db.close();
} else {
  // A Map in this process: reading it costs no request, and works while the cluster is down.
  const flags = await space.mirror('');

  /** @type {(flag: string, user: string) => boolean} */
  const isOn = (flag, user) => {
    const bucket = createHash('sha256').update(`${flag} ${user}`).digest().readUInt32BE() % 100;
    return bucket < (flags.get(flag)?.percent ?? 0);
  };

  for (;;) {
    const { revision } = flags;
    console.log(`${JSON.stringify(Object.fromEntries(flags))}; dark-mode for ann: ${isOn('dark-mode', 'ann')}`);
    await flags.changed({ after: revision }); // Misses nothing, even if the loop awaits something else.
  }
}
