/** Runs `distributed table export`. It spools one snapshot first, so a slow reader costs the node nothing. */
import type { Engine } from '../../client/core/engine.js';
import type { Transaction } from '../../client/db/transaction.js';
import type { Fields } from '../../client/tables/layout.js';
import { definitionOf, storedIndexes } from '../../client/tables/open.js';
import { transact } from '../../client/transactions/transact.js';
import { CliError, printable, printNotice } from '../../terminal/report.js';
import { Backlog } from '../../transfer/scratch.js';
import { pluralize, withProgress } from '../../transfer/streams.js';
import { print } from '../verbs/output.js';
import { cellOf, columnsOf, headingOf } from './columns.js';
import type { TableFlags } from './flags.js';

const maxSnapshots = 5;

export const jsonLine = (value: unknown): string => `${printable(JSON.stringify(value))}\n`;

export async function exportRecords(
  engine: Engine,
  { csv, plain, spreadsheet }: TableFlags,
  name: string,
): Promise<number> {
  await storedIndexes(engine, name);
  const records = await snapshotOf(engine, name);
  const style = plain ? 'plain' : spreadsheet ? 'spreadsheet' : 'typed';
  const columns = csv ? columnsOf(records.pieces(), style) : [];
  const long = columns.flatMap(({ name, hasLongNumber }) => (hasLongNumber ? JSON.stringify(name) : []));
  if (style === 'typed' && long.length > 0)
    printNotice(
      printable(
        `a spreadsheet would round the numbers in ${long.join(', ')}; to open the file in one, pass --spreadsheet`,
      ),
    );
  const csvLine = (record: Fields) => `${columns.map((column) => cellOf(column, record, style))}\r\n`;
  // The byte order mark tells a spreadsheet that the file is UTF-8.
  if (csv) await print(`${plain ? '' : '\ufeff'}${columns.map((column) => headingOf(column, style))}\r\n`);
  for (const piece of records.pieces()) if (!(await print(piece.map(csv ? csvLine : jsonLine).join('')))) break;
  return 0;
}

/** After the loss of its node, the transaction begins again. The timeout applies to each pause in its progress. */
async function snapshotOf(engine: Engine, name: string): Promise<Backlog<Fields>> {
  let records = new Backlog<Fields>();
  let snapshots = 0;
  const stalled = new AbortController();
  const timer = setTimeout(() => stalled.abort(), engine.timeoutMs);
  const read = async (tx: Transaction): Promise<void> => {
    if (records.length > 0 && ++snapshots === maxSnapshots)
      throw new CliError(
        `the nodes have lost the snapshot ${maxSnapshots} times; export when the cluster is less busy`,
      );
    records = new Backlog();
    for await (const record of tx.table(definitionOf(name)).list('id')) {
      records.add(record);
      timer.refresh();
    }
  };
  try {
    await withProgress(
      () => `reading: ${pluralize(records.length, 'record')}`,
      () => transact(engine, read, { signal: stalled.signal, timeoutMs: Number.POSITIVE_INFINITY }, 'client'),
    );
    return records;
  } catch (error) {
    if (!stalled.signal.aborted) throw error;
    throw new CliError('the cluster has stopped answering; see "distributed status", or raise --timeout');
  } finally {
    clearTimeout(timer);
  }
}
