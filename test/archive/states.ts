/** Reads the strings of a state in an archive. */
import type { Archive } from '../../src/archive/objects.js';
import type { Target } from '../../src/archive/plan.js';
import { stateAt } from '../../src/archive/state-at.js';
import { checked, isLiveKey, recordsIn } from '../../src/replica/backup/records.js';

export async function valuesAt(archive: Archive, target: Target = {}): Promise<Record<string, string>> {
  const { header, chunks } = checked(await stateAt(archive, target), 'the state');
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
