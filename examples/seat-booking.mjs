// Books the seats that the arguments name, all or none: `ann A1 A2`. No seat is sold twice, however many run at once.
import { connect } from 'distributed/client';

const db = connect(); // 127.0.0.1:8080, or what DISTRIBUTED_ADDRESSES says
const [buyer = 'ann', ...named] = process.argv.slice(2);
const seats = named.length > 0 ? named : ['A1', 'A2'];

// After a conflict, or the loss of a node, the function runs again. It commits once.
const taken = await db.transaction(async (tx) => {
  const owners = await Promise.all(seats.map((seat) => tx.get(`seats/${seat}`)));
  const taken = seats.filter((_, i) => owners[i] !== undefined);
  if (taken.length === 0) for (const seat of seats) await tx.set(`seats/${seat}`, buyer);
  return taken;
});

console.log(taken.length === 0 ? `${buyer} has ${seats.join(', ')}` : `already sold: ${taken.join(', ')}`);
await db.close();
