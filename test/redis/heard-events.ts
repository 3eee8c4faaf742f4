/** The events of a case of `node tools/redis-diff.mjs`, as a subscriber gets them. */
import { request } from './fixtures.js';
import { RespConnection } from './play.js';
import type { RandomStep } from './random-requests.js';
import { elementsOf } from './replies.js';

/** The last step of a case that runs with events on. It is not sent: its reply is the list of events. */
export const eventsStep: RandomStep = { connection: 'a', words: ['(events)'] };

/** Redis 7.0 sets a key whose date has passed. Later versions and a node delete it. */
export const setsPastDate = ({ words }: RandomStep): boolean =>
  /^set$/i.test(words[0]!) && words.some((word, at) => /^[ep]xat$/i.test(word) && isPast(word, words[at + 1]));

const isPast = (unit: string, date = ''): boolean => Number(date) * (/^e/i.test(unit) ? 1_000 : 1) < Date.now();

const endKey = 'end-of-case';

/** Does some work with all classes of writes on, and adds its events to its replies. */
export async function withEvents(port: number, work: () => Promise<readonly string[]>): Promise<readonly string[]> {
  const [subscriber, admin] = [new RespConnection(port), new RespConnection(port)];
  const ask = async (connection: RespConnection, ...words: string[]) => {
    connection.send(request(...words));
    const reply = await connection.reply();
    if (reply.startsWith('-')) throw new Error(reply);
  };
  try {
    await ask(admin, 'CONFIG', 'SET', 'notify-keyspace-events', 'KEg$lshzt');
    await ask(subscriber, 'PSUBSCRIBE', '__key*');
    const replies = await work();
    await ask(admin, 'SET', endKey, '');
    const events: string[] = [];
    for (let message = await subscriber.reply(); !message.includes(endKey); message = await subscriber.reply())
      events.push(
        ...elementsOf(message)
          .slice(2)
          .map((text) => text.slice(text.indexOf('\n') + 1, -2)),
      );
    await ask(admin, 'CONFIG', 'SET', 'notify-keyspace-events', '');
    return [...replies, `+${JSON.stringify(events.join(' '))}\r\n`];
  } finally {
    subscriber.close();
    admin.close();
  }
}
