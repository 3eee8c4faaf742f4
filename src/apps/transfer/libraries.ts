/** Loads the function libraries that an import found, replacing those of the same name unless `--if-absent`. */
import type { Address } from '../../client/address.js';
import { printable, printNotice } from '../terminal/report.js';
import { displayKey } from './import-stats.js';
import { writeLarge } from './large-writes.js';

/** Loads each library. A refusal only prints a notice, because the keys are still useful without the library. */
export async function loadLibraries(
  addresses: readonly Address[],
  sources: Iterable<string>,
  isDryRun = false,
  ifAbsent = false,
): Promise<void> {
  for (const source of sources) {
    const library = `the function library ${displayKey(/name=\W?(\w*)/i.exec(source)?.[1] ?? '')}`;
    try {
      if (!isDryRun) await writeLarge(addresses, ['FUNCTION', 'LOAD', ...(ifAbsent ? [] : ['REPLACE']), source]);
      printNotice(`${isDryRun ? 'would load' : 'loaded'} ${library}`);
    } catch (error) {
      printNotice(`${library} is left out: ${printable((error as Error).message)}`);
    }
  }
}
