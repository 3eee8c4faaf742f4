/** `watch`: the watch of the client library, which misses and repeats no change when it moves to another node. */

import { printNotice } from '../../apps/terminal/report.js';
import type { WatchEvent } from '../../client/coordination/watch.js';
import type { Engine } from '../../client/core/engine.js';
import { keyPageOf } from '../../client/core/reply-decoders.js';
import { Db } from '../../client/db/db.js';
import { prefixEnd } from '../../shared/base/prefix.js';
import type { Style } from '../display/style.js';
import { quoted, quoteIfAmbiguous, textOf } from '../display/words.js';
import { unblockTerminal } from '../outputs.js';
import { withCluster } from './cluster.js';
import type { WatchFlags } from './flags.js';
import { jsonLine, paint, print, warnOfPattern } from './output.js';

type Event = WatchEvent<Buffer>;

const styles: Readonly<Record<Event['type'], Style>> = {
  set: 'green',
  modify: 'green',
  delete: 'red',
  expire: 'yellow',
  reset: 'yellow',
};

/** Prints changes until the reader of standard output closes it. */
export function runWatch(prefix: string, flags: WatchFlags): Promise<number> {
  return withCluster(flags, async (core: Engine) => {
    unblockTerminal('stderr');
    const args = ['RANGE', prefix, prefixEnd(Buffer.from(prefix)), 'LIMIT', '1'];
    const page = keyPageOf(await core.read(args));
    const after = flags.initial ? undefined : (flags.after ?? page.revision);
    if (process.stderr.isTTY) printNotice(`watching ${prefix === '' ? 'all keys' : quoted(prefix)}; Ctrl-C stops`);
    if (page.keys.length === 0 && page.next === null) warnOfPattern(prefix);
    reportOutages(core);
    for await (const event of new Db(core).bytes.watch(prefix, { after }))
      if (!(await print(flags.json ? asJson(event) : asText(event)))) break;
    return 0;
  });
}

function asJson(event: Event): string {
  const { revision, type, key, value } = event;
  const valueType = event.type === 'modify' ? event.valueType : undefined;
  return jsonLine({ revision, type, key: type === 'reset' ? undefined : key, value, valueType });
}

function asText(event: Event): string {
  const args = [paint('dim', `${event.revision}`), paint(styles[event.type], event.type)];
  if (event.type !== 'reset') args.push(paint('cyan', quoteIfAmbiguous(event.key)));
  if (event.type === 'set') args.push(quoteIfAmbiguous(textOf(event.value)));
  if (event.type === 'modify') args.push(paint('dim', quoteIfAmbiguous(event.valueType)));
  return `${args.join('\t')}\n`;
}

/** Reports outages, which would otherwise look like keys that do not change. */
function reportOutages(core: Engine): void {
  const { events } = core.observeHealth();
  events.on('unavailable', ({ message }: Error) => {
    printNotice(`${message}; still trying`);
    events.once('ready', () => printNotice('connected again'));
  });
}
