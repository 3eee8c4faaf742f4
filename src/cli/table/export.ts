/** Runs `distributed table export`. It spools one snapshot first, so a slow reader costs the node nothing. */

import { CliError, printable } from '../../apps/terminal/report.js';
import { Backlog } from '../../apps/transfer/scratch.js';
import { pluralize, withProgress } from '../../apps/transfer/streams.js';
import type { Engine } from '../../client/core/engine.js';
import { prefixRange } from '../../client/db/keys.js';
import { type Transaction, targetOf } from '../../client/db/transaction.js';
import type { Word } from '../../client/line-codec.js';
import { rangePages } from '../../client/range.js';
import { expiresField, withExpiry } from '../../client/tables/expires.js';
import { type Fields, objectIn, recordKey } from '../../client/tables/layout.js';
import { definitionOf, storedIndexes } from '../../client/tables/open.js';
import { damaged } from '../../client/tables/problems.js';
import { transact } from '../../client/transactions/transact.js';
import { print } from '../verbs/output.js';
import { type Column, cellOf, columnsOf, contentOf, hasInnerFormula, headingOf } from './columns.js';
import type { TableFlags } from './flags.js';

const maxSnapshots = 5;
/** Excel cuts a longer cell, and LibreOffice one of twice that length. */
const maxCellLength = 32_767;

type RecordPage = {
  readonly entries: readonly (readonly [key: Buffer, value: Buffer | null, revision: number, ttlMs: number])[];
  readonly next: Buffer | null;
};

export const jsonLine = (value: unknown): string => `${printable(JSON.stringify(value))}\n`;

export async function exportRecords(engine: Engine, { plain, spreadsheet }: TableFlags, name: string): Promise<number> {
  await storedIndexes(engine, name);
  const records = await snapshotOf(engine, name, !plain);
  const csv = plain || spreadsheet;
  const columns = csv ? columnsOf(records.pieces(), plain) : [];
  if (csv && !plain) checkForSpreadsheet(columns, records);
  const csvLine = (record: Fields) => `${columns.map((column) => cellOf(column, record, plain))}\r\n`;
  // The byte order mark tells a spreadsheet that the file is UTF-8.
  if (csv) await print(`${plain ? '' : '\ufeff'}${columns.map((column) => headingOf(column, plain))}\r\n`);
  for (const piece of records.pieces()) if (!(await print(piece.map(csv ? csvLine : jsonLine).join('')))) break;
  return 0;
}

/** Refuses what no escape can protect. */
function checkForSpreadsheet(columns: readonly Column[], records: Iterable<Fields>): void {
  const refuse = (problem: string) => new CliError(printable(`${problem}; export without --csv, or with --plain`));
  const formula = columns.find(({ name }) => hasInnerFormula(name.replace(/[\t\r]/g, ';')));
  if (formula) throw refuse(`a spreadsheet could run a part of the field name ${JSON.stringify(formula.name)}`);
  for (const record of records) {
    // An escape has at most six characters.
    if (JSON.stringify(record).length < maxCellLength / 6) continue;
    const long = columns.find((column) => (contentOf(column, record)?.length ?? 0) > maxCellLength);
    const where = `the field ${JSON.stringify(long?.name)} of the record ${JSON.stringify(record.id)}`;
    if (long) throw refuse(`a spreadsheet would cut ${where}, which has over 32,767 characters`);
  }
}

/** After the loss of its node, the transaction begins again. The timeout applies to each pause in its progress. */
async function snapshotOf(engine: Engine, name: string, hasTtls: boolean): Promise<Backlog<Fields>> {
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
    const begunAtMs = Date.now();
    const readPage = (args: Word[]) => targetOf(tx).read(args) as Promise<RecordPage>;
    for await (const { entries } of rangePages(readPage, { ...prefixRange(recordKey(name)), flags: ['REVISIONS'] })) {
      for (const [key, value, , ttlMs] of entries) {
        const record = objectIn(value?.toString());
        if (!record) throw damaged(definitionOf(name), `${key}`, false);
        if (hasTtls && Object.hasOwn(record, expiresField))
          throw new CliError(
            printable(`an import would take the field ${expiresField} of ${key} for a TTL; rename it, or pass --plain`),
          );
        records.add(hasTtls ? withExpiry(record, ttlMs, begunAtMs) : record);
      }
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
