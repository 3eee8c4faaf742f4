/** Reads the strings of a state in an archive. */
import { openMoment } from '../../../src/apps/archive/moment.js';
import type { Archive } from '../../../src/apps/archive/objects.js';
import type { Target } from '../../../src/apps/archive/plan.js';
import { isLiveKey, recordsIn, withStateCheck } from '../../../src/core/replica/backup/records.js';

/** `told` receives the lines for the user. */
export async function valuesAt(
  archive: Archive,
  target: Target = {},
  told: string[] = [],
): Promise<Record<string, string>> {
  const state = await openMoment(archive, target, (text) => told.push(text));
  const { header, chunks } = withStateCheck(state, 'the state');
  const values: Record<string, string> = {};
  for await (const chunk of chunks) {
    const text = Buffer.from(chunk).toString('latin1');
    for (const record of recordsIn(chunk)) {
      const keyEnd = record.at + record.keyLength;
      if (isLiveKey(record, header.state))
        values[text.slice(record.at, keyEnd)] = text.slice(keyEnd, keyEnd + record.valueLength);
    }
  }
  return values;
}
